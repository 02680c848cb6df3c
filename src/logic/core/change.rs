//! Changes requested by users of this host. Each is written to disk before the core processes it, so one that cannot be
//! written has no effect. Makes no decisions.

use super::{Core, Effect, Event};
use muster_model::{Fact, RecordKey, StoreWrite};

impl Core {
    /// Returns the records to write before the event is processed, or `None` for events that are not changes by users.
    pub fn draft(&self, event: &Event) -> Vec<StoreWrite> {
        if let Event::Submitted(revision) = event {
            return vec![StoreWrite::Revision(revision.clone())];
        }
        if let Event::Stored(change) = event {
            return self.state.draft_stored(change).into_iter().map(StoreWrite::Record).collect();
        }
        let record = self.record_for(event).map(|(key, fact)| self.state.draft(key, &fact));
        record.into_iter().map(StoreWrite::Record).collect()
    }

    pub(super) fn apply_change(&mut self, event: &Event, out: &mut Vec<Effect>) {
        if let Some((key, fact)) = self.record_for(event) {
            self.publish_record(key, &fact, out);
        }
    }

    fn record_for(&self, event: &Event) -> Option<(RecordKey, Fact)> {
        match event {
            Event::Removed(host) => Some((RecordKey::Removed(host.clone()), Fact::Removed)),
            Event::Wanted(host, wanted) => {
                Some((RecordKey::Wanted(host.clone()), Fact::Wanted(wanted.clone())))
            }
            Event::Asked(app, request) => {
                let all = self.with_request(app, request);
                Some((RecordKey::Asked(app.clone()), Fact::Asked(all)))
            }
            Event::LetIn(id, who) => {
                Some((RecordKey::Operator(id.clone()), Fact::Operator(who.clone())))
            }
            Event::Provider(provider) => {
                Some((RecordKey::Provider, Fact::Provider(provider.clone())))
            }
            Event::Timer
            | Event::Received { .. }
            | Event::Knocked { .. }
            | Event::Facts(_)
            | Event::Observed(_)
            | Event::Progress(..)
            | Event::Finished(..)
            | Event::Answered(..)
            | Event::Joined(..)
            | Event::Submitted(_)
            | Event::Stored(_)
            | Event::Learned(_)
            | Event::Measured(_)
            | Event::InPlace(_)
            | Event::OwnAddresses(_)
            | Event::Ingress(_)
            | Event::Floating(_)
            | Event::Writable(_)
            | Event::Persisted(_)
            | Event::Frozen(_)
            | Event::Paused(_)
            | Event::Standby(_)
            | Event::Promoted(..)
            | Event::BackedUp(_)
            | Event::Provides(_)
            | Event::Located(..)
            | Event::Provided(..) => None,
        }
    }
}
