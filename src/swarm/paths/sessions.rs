//! Passes received container packets to their tunnel, still encrypted.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::{Buf, BytesMut};
use tokio::sync::mpsc;

use super::wire::Session;

/// Maximum number of batches that wait for a tunnel's reader: several reads of the socket, and at most 16 MiB.
const QUEUE_LEN: usize = 256;

/// Packets of one session that arrived together.
#[derive(Debug)]
pub(crate) struct Batch {
    bytes: BytesMut,
    /// Size of each packet but the last.
    stride: usize,
    /// Length of the relay's header before each packet.
    skip: usize,
}

impl Iterator for Batch {
    type Item = BytesMut;

    fn next(&mut self) -> Option<BytesMut> {
        let length = self.stride.min(self.bytes.len());
        (length > self.skip).then(|| {
            self.bytes.advance(self.skip);
            self.bytes.split_to(length - self.skip)
        })
    }
}

/// The queues of all tunnels.
#[derive(Debug, Default)]
pub(crate) struct Sessions(Mutex<HashMap<Session, mpsc::Sender<Batch>>>);

impl Sessions {
    fn queues(&self) -> MutexGuard<'_, HashMap<Session, mpsc::Sender<Batch>>> {
        // A panic leaves no partial entries.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the queue for a session, or `None` if the session is in use. Dropping the queue ends the session.
    pub(crate) fn add(&self, session: Session) -> Option<mpsc::Receiver<Batch>> {
        let mut queues = self.queues();
        queues.retain(|_, queue| !queue.is_closed());
        let Entry::Vacant(entry) = queues.entry(session) else { return None };
        let (queue, receiver) = mpsc::channel(QUEUE_LEN);
        entry.insert(queue);
        Some(receiver)
    }

    /// Queues packets of `stride` bytes, each of which starts after `skip` bytes. Drops them if the session is unknown
    /// or its queue is full.
    pub(super) fn deliver(&self, session: Session, packets: &[u8], stride: usize, skip: usize) {
        if let Some(Ok(slot)) = self.queues().get(&session).map(mpsc::Sender::try_reserve) {
            slot.send(Batch { bytes: packets.into(), stride, skip });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_has_one_reader_and_strips_the_relay_header() {
        let sessions = Sessions::default();
        let mut queue = sessions.add(Session(1)).unwrap();
        assert!(sessions.add(Session(1)).is_none());
        sessions.deliver(Session(2), b"other", 5, 0);
        sessions.deliver(Session(1), b"-abc-def-g", 4, 1);
        assert_eq!(queue.try_recv().unwrap().collect::<Vec<_>>(), ["abc", "def", "g"]);
        (0..2 * QUEUE_LEN).for_each(|_| sessions.deliver(Session(1), b"x", 1, 0));
        assert_eq!(queue.len(), QUEUE_LEN);
        drop(queue);
        assert!(sessions.add(Session(1)).is_some());
    }
}
