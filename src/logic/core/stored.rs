//! Configs and secrets that the cluster stores: writes their records and sends them to others. [`crate::state`]
//! has the rules.

use super::{Core, Effect};
use muster_model::{HostId, Record, StoredChange};

impl Core {
    pub(super) fn store(&mut self, change: &StoredChange, out: &mut Vec<Effect>) {
        let records = self.state.store(change);
        self.write_records(records, out);
    }

    pub(super) fn withdraw_obsolete_pieces(&mut self, out: &mut Vec<Effect>) {
        let records = self.state.withdraw_obsolete_pieces();
        self.write_records(records, out);
    }

    /// Takes over the configs and secrets last stored on `host`, which was removed.
    pub(super) fn take_over_stored(&mut self, host: &HostId, out: &mut Vec<Effect>) {
        if *host != self.me {
            let records = self.state.take_over_stored(host);
            self.write_records(records, out);
        }
    }

    fn write_records(&mut self, records: Vec<Record>, out: &mut Vec<Effect>) {
        records.into_iter().for_each(|record| self.write_record(Some(record), out));
    }
}
