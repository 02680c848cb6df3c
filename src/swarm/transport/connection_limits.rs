//! Tracks the open connections of each client, limits their number, and closes them together.

use std::sync::{Mutex, MutexGuard, PoisonError};

use quinn::{Connection, VarInt};

use muster_model::HostId;

/// Open connections of one kind.
#[derive(Default)]
pub(crate) struct ConnectionSet(Mutex<Vec<(HostId, Connection)>>);

impl ConnectionSet {
    fn lock(&self) -> MutexGuard<'_, Vec<(HostId, Connection)>> {
        // No code that can panic runs under the lock.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a connection of `id` unless the limit in total or per client is reached. Returns whether it was added.
    pub(crate) fn try_add(
        &self,
        id: &HostId,
        connection: &Connection,
        total_max: usize,
        per_client_max: usize,
    ) -> bool {
        let mut all = self.lock();
        all.retain(|(_, connection)| connection.close_reason().is_none());
        let n_of_client = all.iter().filter(|(other, _)| other == id).count();
        let has_capacity = all.len() < total_max && n_of_client < per_client_max;
        if has_capacity {
            all.push((id.clone(), connection.clone()));
        }
        has_capacity
    }

    /// Returns the connections of some clients.
    pub(crate) fn connections(&self, matches: impl Fn(&HostId) -> bool) -> Vec<Connection> {
        self.lock()
            .iter()
            .filter(|(id, _)| matches(id))
            .map(|(_, connection)| connection.clone())
            .collect()
    }

    /// Removes a closed connection.
    pub(crate) fn remove(&self, connection: &Connection) {
        self.lock().retain(|(_, other)| other.stable_id() != connection.stable_id());
    }

    /// Closes all connections of a client.
    pub(crate) fn close(&self, id: &HostId, code: VarInt, reason: &[u8]) {
        for (_, connection) in self.lock().iter().filter(|(other, _)| other == id) {
            connection.close(code, reason);
        }
    }
}
