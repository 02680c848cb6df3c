//! QUIC handshakes that race with path discovery.

use super::*;
use crate::testing::{UdpProxy, two_hosts};

/// Introduces two hosts, and waits until the first reaches the second through a proxy.
async fn find_path(from: &Host, to: &Host, proxy: &UdpProxy) {
    for (host, peer, addresses) in [(to, from, vec![]), (from, to, vec![proxy.address])] {
        let contact = Contact { key: peer.transport.paths().key(), addresses, names: Vec::new() };
        host.transport.paths().set_contacts(&[(peer.id().clone(), contact)].into());
    }
    await_route(from, to, Route::Direct(proxy.address)).await;
}

#[tokio::test]
async fn handshake_completes_when_the_client_gets_its_alias_midway() {
    let (client, mut server) = two_hosts();
    let (transport, id) = (server.transport.clone(), client.id().clone());
    let mut has_dialled = false;
    // The server receives the first QUIC packet, then a pong, and then the rest of the handshake.
    let tamper = move |packet: &mut [u8]| {
        let is_dropped = match wire::parse(packet) {
            Some((_, tag)) => {
                !has_dialled && tag == wire::Tag::from_host(&id) && packet[HEADER_LEN] == wire::PONG
            }
            None => {
                std::mem::replace(&mut has_dialled, true) && transport.paths().is_searching(&id)
            }
        };
        if is_dropped {
            packet.fill(0);
        }
    };
    let proxy = UdpProxy::with_tamper(server.address(), &client.supervisor, tamper).await;
    find_path(&client, &server, &proxy).await;

    let source = client.transport.paths().all()[server.id()].seen.unwrap();
    let paths = server.transport.paths();
    assert!(paths.is_monitored(source) && !paths.is_owned(source));
    assert!(!paths.is_monitored(client.address()));

    let (at_client, at_server) = tunnel_pair(&client, &mut server).await;
    assert_delivers(&at_client, &at_server, &[40]).await;
}

#[tokio::test]
async fn idle_tunnel_follows_a_path_that_is_found_after_its_handshake() {
    let (client, mut server) = two_hosts();
    let (_at_client, at_server) = tunnel_pair(&client, &mut server).await;
    let port = || at_server.hop().unwrap().to.port();
    assert_eq!(port(), client.address().port());

    let proxy = UdpProxy::new(client.address(), &server.supervisor).await;
    find_path(&server, &client, &proxy).await;
    assert_eq!(port(), proxy.address.port());
}
