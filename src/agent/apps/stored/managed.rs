//! Reads and writes stored objects that only agents can read. Their content is JSON.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::Cluster;
use muster_api::{ApiError, StoredChanged};
use muster_logic::core::{Core, Event};
use muster_logic::state::State;
use muster_model::{StoredChange, StoredInfo, StoredKind, StoredName};

/// Decodes the content of an object. Returns `None` if it is from a newer version.
pub(crate) fn decode<T: DeserializeOwned>(text: &str) -> Option<T> {
    let decoded = serde_json::from_slice(&BASE64.decode(text.as_bytes()).ok()?);
    decoded.inspect_err(|error| tracing::warn!(%error, "cannot read a stored object")).ok()
}

/// Returns all objects of a kind by name.
pub(crate) fn read_all<T: DeserializeOwned>(
    state: &State,
    kind: StoredKind,
) -> BTreeMap<String, T> {
    let names = state.stored().map(|(name, _)| name).filter(|name| name.kind == kind);
    names.filter_map(|name| Some((name.name.clone(), decode(&state.stored_text(name)?)?))).collect()
}

impl Cluster {
    /// Writes an object to the disk of this host and another one, or removes it. Does nothing if `is_wanted` returns
    /// false.
    ///
    /// # Errors
    ///
    /// If it cannot be stored here; then nothing has changed.
    pub(crate) async fn write_stored<T: Serialize>(
        &self,
        name: StoredName,
        content: Option<&T>,
        is_wanted: impl FnOnce(&State) -> bool + Send + 'static,
    ) -> Result<StoredChanged, ApiError> {
        let bytes = content.map(serde_json::to_vec).transpose();
        let bytes =
            bytes.map_err(|error| ApiError::cluster(format!("bug: cannot encode: {error}")))?;
        if bytes.as_ref().is_some_and(|bytes| bytes.len() > name.kind.kib_max() * 1024) {
            let max = name.kind.kib_max();
            return Err(ApiError::user(format!("the {name} is larger than {max} KiB")));
        }
        let now = self.core.now().wall;
        let draft = move |core: &Core| {
            if !is_wanted(core.state()) {
                return Ok((None, false));
            }
            let known = core.state().stored_info(&name);
            let created = known.map_or(now, |known| known.created);
            let file = bytes.map(|bytes| {
                let size = bytes.len() as u64;
                let info = StoredInfo { created, updated: now, size, ..StoredInfo::default() };
                (info, BASE64.encode(&bytes))
            });
            Ok((Some(Event::Stored(Box::new(StoredChange { name, file }))), true))
        };
        let (changed, written) = self.changes.apply_with(draft).await?;
        if !changed {
            return Ok(StoredChanged { changed, stored: 0, alive: 0 });
        }
        let (stored, alive) = self.replicate(written).await?;
        Ok(StoredChanged { changed, stored, alive })
    }
}
