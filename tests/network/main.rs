//! Tests the network module against a real kernel. Three machines and their containers each get a network namespace, so
//! this machine's network is untouched. Needs root, `ip`, `nft` and `iptables`.
//!
//! ```text
//!            client 10.99.0.9
//!                 |
//!   ------------- switch 10.99.0.0/24 -------------
//!   |                                             |
//! host A 10.99.0.1                       host B 10.99.0.2
//!   mst0: a1 .66, a2 .67                   mst0: b1 .66
//!   mst1: a3 .130                          slice 10.208.16.0/20
//!   slice 10.208.0.0/20
//! ```

mod client_ip;
mod connect_retry;
mod lab;
mod measurements;
mod multihomed;
mod port_ranges;
mod published_ports;
mod repair;
mod services;
