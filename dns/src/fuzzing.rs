//! Fuzz targets for parsing, answering and encoding untrusted messages.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::LazyLock;

use hickory_proto::op::Message;

use crate::answer::answer;
use crate::wire::{self, Incoming, Reply, UDP_MAX};
use crate::zone::{Srv, ViewId, Zone, ZoneBuilder};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 1] = [("dns", message_target)];

/// A client with a view.
const CLIENT: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 208, 0, 66));

static ZONE: LazyLock<Zone> = LazyLock::new(|| {
    let view = ViewId::new("shop");
    let mut zone = ZoneBuilder::new(1);
    zone.suffix("internal").asker(CLIENT, &view);
    zone.address(&view, "tasks.web", (1..=100).map(|n| IpAddr::from([10, 208, 0, n])));
    zone.address(&view, "web.shop.internal", [CLIENT]);
    zone.srv(&view, "_80._tcp.web", Srv::new("web.shop.internal", 80));
    zone.ptr(&view, CLIENT, "web.shop.internal");
    zone.txt(&view, "version.internal", "1");
    zone.build().0
});

/// A message in a UDP packet. Parsing never panics. A response has the client's message id, fits into a packet, and
/// does not exceed the size that the client accepts.
pub fn message_target(bytes: &[u8]) {
    let (reply, max) = match wire::read(bytes) {
        Incoming::Ignore => return,
        Incoming::Reply(message) => (*message, UDP_MAX),
        Incoming::Query(request) => {
            let own = answer(&ZONE, CLIENT, &request.query, 0);
            (request.reply(Reply::Authoritative(own), true), request.udp_max())
        }
    };
    let id = reply.id;
    let encoded = wire::encode(reply, max).expect("every response fits after truncation");
    assert!(encoded.bytes.len() <= usize::from(max), "{} bytes", encoded.bytes.len());
    let read = Message::from_vec(&encoded.bytes).expect("our own responses can be parsed");
    let query_id = bytes.first_chunk::<2>().map(|id| u16::from_be_bytes(*id));
    assert_eq!((read.id, Some(read.id)), (id, query_id));
    assert_eq!(read.truncation, encoded.truncated);
}
