//! Ports for tests that bind the same port more than once. Binding port 0 is not enough: the result is only free on
//! that address and protocol, and the kernel may hand it to a parallel test as soon as it is released.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};

use crate::sockets::{ReuseMode, bind, bind_addresses};
use muster_model::Protocol;

/// Returns a port below the ephemeral range that is free on all addresses. No other test gets it while this process lives.
pub(crate) fn free_port() -> u16 {
    let claim = |port: &u16| {
        let name = SocketAddr::from_abstract_name(format!("muster-test-port-{port}")).unwrap();
        UnixListener::bind_addr(&name).map(std::mem::forget).is_ok()
    };
    let is_free = |port: &u16| {
        let addresses = [Protocol::Tcp, Protocol::Udp].map(|it| bind_addresses(None, it, *port));
        addresses.into_iter().flatten().all(|address| bind(address, ReuseMode::Exclusive).is_ok())
    };
    (21_000..22_000).filter(claim).find(is_free).expect("one of 1000 ports is free")
}
