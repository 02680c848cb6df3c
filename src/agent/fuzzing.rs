//! Fuzz targets for data from other hosts and from disk: one function each, which panics if a property is violated.
//! Like `compose::fuzzing`, they read no files.

use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};

use super::rpc::decode;
use muster_api::console::decode_frames;
use muster_api::{ApiError, Frame};
use muster_logic::Message;
use muster_logic::core::{Core, Effect, Event, Now, Start};
use muster_logic::host::operation::Observation;
use muster_model::{Capacity, HostFacts, HostId, Moment, WallSeconds};
use muster_swarm::store::Saved;
use muster_swarm::store::fake::FakeFiles;
use muster_swarm::store::journal::Journal;
use muster_swarm::{Encryption, Token};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 4] = [
    ("gossip", gossip_target),
    ("store", store_target),
    ("token", token_target),
    ("frames", frames_target),
];

fn facts(name: &str) -> HostFacts {
    let subnet = "10.208.0.0/20".parse().expect("a network");
    HostFacts {
        capacity: Capacity { cpu_millis: 1000, memory: 1 << 30 },
        platform: "linux/amd64".to_owned(),
        engine_version: "20.10".to_owned(),
        ..HostFacts::new(name.to_owned(), SocketAddr::from(([10, 0, 0, 1], 7400)), subnet)
    }
}

/// Processes one message per line. The core must accept any messages from a member, and its own messages must be valid.
pub fn gossip_target(bytes: &[u8]) {
    let start = Start::new(
        HostId::from("0000000000000001"),
        "10.208.0.0/12".parse().expect("a network"),
        facts("a"),
    );
    let mut now = Now { moment: Moment(1), wall: WallSeconds(1) };
    let mut core = Core::new(now, start);
    let mut out = Vec::new();
    core.handle(now, Event::Observed(Observation::default()), &mut out);
    for line in bytes.split(|byte| *byte == b'\n').take(16) {
        let Ok(message) = decode::<Message>(line) else { continue };
        let from = HostId::from("0000000000000002");
        let address = SocketAddr::from(([10, 0, 0, 2], 7400));
        core.handle(now, Event::Received { from, address, message }, &mut out);
        now.moment = Moment(now.moment.0 + 500);
        core.handle(now, Event::Timer, &mut out);
    }
    now.moment = Moment(now.moment.0 + 5_000);
    core.handle(now, Event::Timer, &mut out);
    for effect in out {
        if let Effect::Send { message, .. } = effect {
            let bytes = super::rpc::encode(&message);
            assert!(decode::<Message>(&bytes).is_ok(), "it sent an invalid message");
        }
    }
}

/// Opens a store of two files with arbitrary content. It must be rejected, or accept changes and be intact afterwards.
pub fn store_target(bytes: &[u8]) {
    let Some((first, rest)) = bytes.split_first() else { return };
    let (older, newer) = rest.split_at(rest.len() * usize::from(*first) / 256);
    let files = FakeFiles::of([(1, older.to_vec()), (2, newer.to_vec())].into());
    let Ok((mut journal, damaged)) = Journal::open(files.clone(), Encryption::default()) else {
        return;
    };
    let Ok(saved) = Saved::begin(&mut journal, damaged) else { return };
    drop(journal);
    let (mut journal, damaged) =
        Journal::open(files, Encryption::default()).expect("it could be opened before");
    assert!(!damaged, "it was repaired");
    let again = Saved::begin(&mut journal, damaged).expect("it could be read before");
    assert_eq!(again.epoch, saved.epoch + 1);
    assert_eq!((again.records, again.revisions), (saved.records, saved.revisions));
}

/// A valid token can be formatted and parsed again.
pub fn token_target(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(token) = text.parse::<Token>() else { return };
    let again: Token = token.to_string().parse().expect("it was formatted by us");
    assert_eq!(again.to_string(), token.to_string());
}

/// Frames are decoded equally however the input is split, and their encoding can be decoded again.
pub fn frames_target(bytes: &[u8]) {
    let read = |size: usize| -> Vec<Result<Frame, ApiError>> {
        let pieces = bytes.chunks(size).map(|piece| Ok(Bytes::copy_from_slice(piece)));
        let frames = decode_frames(stream::iter(pieces.collect::<Vec<_>>()));
        frames.collect().now_or_never().expect("the input is complete")
    };
    let frames = read(bytes.len().max(1));
    assert_eq!(read(1), frames);
    for frame in frames.into_iter().flatten() {
        let pieces = vec![Ok(frame.encode())];
        let again = decode_frames(stream::iter(pieces)).collect::<Vec<_>>().now_or_never();
        assert_eq!(again.expect("the input is complete"), [Ok(frame)]);
    }
}
