//! The datapath: moves packets between the TUN device and the UDP port, in a process that outlives the agent. It has the
//! keys of tunnels, but no certificates and no privileges. Like a router, it drops and counts what it cannot send.
//!
//! Reading order: [`protocol`] and [`frame`] are what it exchanges with the agent, and [`server`] executes the commands.
//! Each [`worker`] is a thread with its own [`tun`] queue and [`udp`] socket. They share the [`routes`], in which each
//! host has a [`link`]. [`bundle`], [`cipher`], [`clients`] and [`gro`] are pure.

mod bundle;
mod cipher;
pub(super) mod clients;
pub(super) mod frame;
pub(super) mod gro;
mod link;
pub(super) mod protocol;
mod routes;
pub(super) mod server;
mod tun;
mod udp;
mod worker;
