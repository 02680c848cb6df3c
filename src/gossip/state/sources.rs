//! Which [`AppSource`] belongs to which revision. A revision without its own, such as that of `scale`, inherits the
//! source of its parent.
//!
//! Each app reuses a fixed set of slots, because a removed object leaves a record behind.

use data_encoding::BASE64;

use super::{HISTORY_MAX, State};
use muster_model::{
    AppName, AppSource, CommandKind, SealedRevision, StoredChange, StoredInfo, StoredKind,
    StoredName, WallSeconds, sha256_hex,
};

/// Enough for the history, the current revision, the source that the oldest one inherits, and a conflict.
const N_SLOTS: u64 = HISTORY_MAX + 3;
const REVISION_LABEL: &str = "revision";
const SEQUENCE_LABEL: &str = "sequence";

/// A slot that holds a source.
struct Slot<'s> {
    name: StoredName,
    revision: &'s str,
    sequence: u64,
}

fn slot_names(app: &AppName) -> impl Iterator<Item = StoredName> {
    let hash = sha256_hex(app.as_str().as_bytes());
    (0..N_SLOTS).map(move |n| StoredName::new(StoredKind::Source, &format!("{}.{n}", &hash[..32])))
}

impl State {
    /// Returns the source of a revision, and the sequence of the revision that it was stored with.
    pub fn source_of(&self, revision: &SealedRevision) -> Option<(u64, AppSource)> {
        let (app, slots) = (&revision.app, self.slots(&revision.app));
        let mut ancestor = revision;
        let slot = loop {
            if let Some(own) = slots.iter().find(|slot| slot.revision == ancestor.id().as_str()) {
                break own;
            }
            let earlier = slots.iter().rfind(|slot| slot.sequence < ancestor.sequence())?;
            // Its own files have not arrived, or an older version has dropped them.
            let origin = &ancestor.origin;
            let is_from_files = matches!(
                origin.kind(),
                CommandKind::Up(None)
                    | CommandKind::Create(None)
                    | CommandKind::Apply(None)
                    | CommandKind::Adopt
            );
            if origin.is_rollback() || is_from_files {
                return None;
            }
            match ancestor.parents.first().and_then(|parent| self.revision(app, parent)) {
                Some(parent) => ancestor = parent,
                None => break earlier,
            }
        };
        Some((slot.sequence, self.stored_json(&slot.name)?))
    }

    /// Returns the change that makes `source` the source of a revision, unless it is that already.
    pub fn source_change(
        &self,
        revision: &SealedRevision,
        source: &AppSource,
        now: WallSeconds,
    ) -> Option<StoredChange> {
        let (app, slots) = (&revision.app, self.slots(&revision.app));
        let is_known = self.source_of(revision).is_some_and(|(_, known)| known == *source);
        if is_known || source.files.is_empty() && slots.is_empty() {
            return None;
        }
        let own = slots.iter().find(|slot| slot.revision == revision.id().as_str());
        let free = || slot_names(app).find(|name| self.stored_info(name).is_none());
        let oldest = || slots.first().map(|slot| slot.name.clone());
        let name = own.map(|slot| slot.name.clone()).or_else(free).or_else(oldest)?;
        let labels = [
            (REVISION_LABEL.to_owned(), revision.id().to_string()),
            (SEQUENCE_LABEL.to_owned(), revision.sequence().to_string()),
        ];
        let json = source.to_json();
        let (size, labels) = (json.len() as u64, labels.into());
        let info = StoredInfo { created: now, updated: now, size, pieces: 0, labels };
        Some(StoredChange { name, file: Some((info, BASE64.encode(&json))) })
    }

    /// Returns the removals of the sources that no revision in the history needs.
    pub fn expired_sources(&self, app: &AppName) -> Vec<StoredChange> {
        let (mut slots, oldest) = (self.slots(app), self.oldest(app));
        slots.retain(|slot| slot.sequence <= oldest);
        let current = self.winner(app).zip(self.plan(app));
        if !current.is_some_and(|(winner, plan)| plan.closed && plan.revision == *winner.id()) {
            let inherited = slots.last().map(|slot| slot.sequence);
            slots.retain(|slot| Some(slot.sequence) != inherited);
        }
        slots.into_iter().map(|slot| StoredChange { name: slot.name, file: None }).collect()
    }

    /// Returns the sources of an app, oldest first.
    fn slots(&self, app: &AppName) -> Vec<Slot<'_>> {
        let slots = slot_names(app).filter_map(|name| {
            let labels = &self.stored_info(&name)?.labels;
            let sequence = labels.get(SEQUENCE_LABEL)?.parse().ok()?;
            Some(Slot { name, revision: labels.get(REVISION_LABEL)?, sequence })
        });
        let mut slots: Vec<Slot<'_>> = slots.collect();
        slots.sort_by_key(|slot| (slot.sequence, slot.revision));
        slots
    }
}
