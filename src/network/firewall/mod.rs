//! Lets container traffic through other firewalls on the host.

pub(crate) mod firewalld;
pub(crate) mod iptables;
