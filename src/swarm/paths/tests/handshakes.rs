//! QUIC handshakes that race with path discovery.

use super::*;
use crate::testing::{UdpProxy, two_hosts};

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
    for (host, peer, addresses) in
        [(&server, &client, vec![]), (&client, &server, vec![proxy.address])]
    {
        let contact = Contact { key: peer.transport.paths().key(), addresses, names: Vec::new() };
        host.transport.paths().set_contacts(&[(peer.id().clone(), contact)].into());
    }
    await_route(&client, &server, Route::Direct(proxy.address)).await;

    let source = client.transport.paths().all()[server.id()].seen.unwrap();
    let paths = server.transport.paths();
    assert!(paths.is_monitored(source) && !paths.is_owned(source));
    assert!(!paths.is_monitored(client.address()));

    let (at_client, at_server) = tunnel_pair(&client, &mut server).await;
    assert_delivers(&at_client, &at_server, &[40]).await;
}
