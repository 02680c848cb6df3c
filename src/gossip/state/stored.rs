//! Configs and secrets that the cluster stores: which version applies, and when the others are deleted. Each is split
//! into several records, so that a large one does not delay other messages.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use serde::de::DeserializeOwned;

use super::State;
use muster_model::{
    Fact, HostId, Piece, PieceKey, Record, RecordKey, StoredChange, StoredInfo, StoredName,
};

/// Maximum size of a part in bytes: half a page, so that other state still fits into the same message.
const PIECE_MAX: usize = super::PAGE_BYTES / 2;

impl State {
    /// Returns all stored configs and secrets, by name.
    pub fn stored(&self) -> impl Iterator<Item = (&StoredName, &StoredInfo)> {
        let keys = self.cluster_facts().filter_map(|(_, key, _)| match key {
            RecordKey::Stored(key) => Some(&key.name),
            _ => None,
        });
        let names: BTreeSet<&StoredName> = keys.collect();
        names.into_iter().filter_map(move |name| Some((name, self.stored_info(name)?)))
    }

    /// Returns the description of a config or secret, or `None` if there is none of this name.
    pub fn stored_info(&self, name: &StoredName) -> Option<&StoredInfo> {
        self.first_piece(name)?.1.about.as_ref()
    }

    /// Returns the content of a config or secret in base64. `None` if there is none of this name, or if part of it has
    /// not arrived yet.
    pub fn stored_text(&self, name: &StoredName) -> Option<String> {
        let (owner, first) = self.first_piece(name)?;
        let n_pieces = first.about.as_ref()?.pieces;
        let text = |index| {
            let piece = self.piece(owner, PieceKey { name: name.clone(), index })?;
            (piece.number == first.number).then_some(piece.text.as_str())
        };
        (0..n_pieces).map(text).collect()
    }

    /// Returns the decoded [`Self::stored_text`].
    pub fn stored_bytes(&self, name: &StoredName) -> Option<Vec<u8>> {
        BASE64.decode(self.stored_text(name)?.as_bytes()).ok()
    }

    /// Parses a stored JSON object. Returns `None` if it is missing, incomplete or in a newer format.
    pub fn stored_json<T: DeserializeOwned>(&self, name: &StoredName) -> Option<T> {
        serde_json::from_slice(&self.stored_bytes(name)?).ok()
    }

    /// Stores or removes a config or secret.
    pub fn store(&mut self, change: &StoredChange) -> Vec<Record> {
        let pieces = self.pieces(change).into_iter();
        pieces.filter_map(|(key, piece)| self.write(key, &piece)).collect()
    }

    /// Returns the records that [`State::store`] will write, with an earlier version.
    pub fn draft_stored(&self, change: &StoredChange) -> Vec<Record> {
        let pieces = self.pieces(change).into_iter();
        pieces.map(|(key, piece)| self.draft(key, &piece)).collect()
    }

    /// Returns the records of a new version. Removal leaves a small first part, so that a host that was offline does
    /// not restore the content.
    fn pieces(&self, change: &StoredChange) -> Vec<(RecordKey, Fact)> {
        let StoredChange { name, file } = change.clone();
        let last = self.first_piece(&name).map_or(0, |(_, first)| first.number);
        let number = last.saturating_add(1);
        let (mut about, text) =
            file.map_or((None, String::new()), |(info, text)| (Some(info), text));
        let texts: Vec<String> = match text.is_empty() {
            true => vec![text],
            // Base64 can be split anywhere.
            false => text.as_bytes().chunks(PIECE_MAX).map(lossy).collect(),
        };
        if let Some(info) = &mut about {
            info.pieces = u32::try_from(texts.len()).unwrap_or(u32::MAX);
        }
        let pieces = (0..).zip(texts).map(|(index, text)| {
            let key = RecordKey::Stored(PieceKey { name: name.clone(), index });
            (key, Fact::Stored(Piece { number, about: about.take(), text }))
        });
        pieces.collect()
    }

    /// Takes over the configs and secrets last stored on `host`, which was removed. Older agents drop the records of
    /// removed hosts.
    pub fn take_over_stored(&mut self, host: &HostId) -> Vec<Record> {
        let keys = self.facts_of(host).filter_map(|(key, _)| match key {
            RecordKey::Stored(key) => Some(key.name.clone()),
            _ => None,
        });
        let names: BTreeSet<StoredName> = keys.collect();
        let changes = names.into_iter().filter_map(|name| {
            let (_, first) = self.first_piece(&name).filter(|(owner, _)| *owner == host)?;
            let file = match &first.about {
                Some(info) => Some((info.clone(), self.stored_text(&name)?)),
                None => None,
            };
            Some(StoredChange { name, file })
        });
        let changes: Vec<StoredChange> = changes.collect();
        changes.iter().flat_map(|change| self.store(change)).collect()
    }

    /// Withdraws obsolete parts written by this host. Returns the changed records.
    pub fn withdraw_obsolete_pieces(&mut self) -> Vec<Record> {
        if !std::mem::take(&mut self.pieces_changed) {
            return Vec::new();
        }
        let obsolete = self.obsolete_pieces(&self.me);
        obsolete.into_iter().filter_map(|key| self.withdraw(key)).collect()
    }

    /// Deletes obsolete parts of removed hosts, which nobody else may withdraw.
    pub(super) fn prune_obsolete_pieces(&mut self) {
        let removed: Vec<HostId> =
            self.records.keys().filter(|owner| self.is_removed(owner)).cloned().collect();
        for owner in removed {
            for key in self.obsolete_pieces(&owner) {
                self.remove_record(&owner, &key);
            }
        }
    }

    fn obsolete_pieces(&self, owner: &HostId) -> Vec<RecordKey> {
        let pieces = self.facts_of(owner).filter(|(key, fact)| match (key, fact) {
            (RecordKey::Stored(key), Fact::Stored(piece)) => !self.is_needed(owner, key, piece),
            (_, _) => false,
        });
        pieces.map(|(key, _)| key.clone()).collect()
    }

    /// Returns true if `owner` has this part and it [is needed](State::is_needed).
    pub(super) fn has_needed_piece(&self, owner: &HostId, key: &PieceKey) -> bool {
        let piece = self.piece(owner, key.clone());
        piece.is_some_and(|piece| self.is_needed(owner, key, piece))
    }

    /// Returns true if a part belongs to the current version, or if that version is incomplete here.
    pub(super) fn is_needed(&self, owner: &HostId, key: &PieceKey, piece: &Piece) -> bool {
        let Some((winner, first)) = self.first_piece(&key.name) else { return true };
        if (first.number, winner) < (piece.number, owner) {
            return true;
        }
        let n_pieces = first.about.as_ref().map_or(1, |info| info.pieces);
        let applies = winner == owner && first.number == piece.number && key.index < n_pieces;
        applies || (first.about.is_some() && self.stored_text(&key.name).is_none())
    }

    /// Returns the first part of the current version, with the host that wrote it.
    fn first_piece(&self, name: &StoredName) -> Option<(&HostId, &Piece)> {
        let key = RecordKey::Stored(PieceKey { name: name.clone(), index: 0 });
        self.register(&key, |fact| match fact {
            Fact::Stored(piece) => Some((piece.number, piece)),
            _ => None,
        })
    }

    fn piece(&self, owner: &HostId, key: PieceKey) -> Option<&Piece> {
        match self.record(owner, &RecordKey::Stored(key))?.fact()? {
            Fact::Stored(piece) => Some(piece),
            _ => None,
        }
    }
}

fn lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests;
