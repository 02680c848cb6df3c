//! JSON that is preserved unchanged.

use std::sync::{Arc, OnceLock};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::Fact;

/// A JSON text that is stored and forwarded unchanged. Copies share the text and the parsed data.
#[derive(Debug, Clone)]
pub struct RecordBody(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    text: Box<RawValue>,
    fact: OnceLock<Option<Fact>>,
    published: OnceLock<u64>,
    checksum: OnceLock<(u64, u64)>,
}

impl RecordBody {
    /// Serializes a value.
    ///
    /// # Panics
    ///
    /// If it cannot be serialized. This cannot happen for muster's own types, which contain only strings, numbers,
    /// lists and maps.
    pub fn of(value: &impl Serialize) -> Self {
        Self::new(serde_json::value::to_raw_value(value).expect("it can be serialized"))
    }

    fn new(text: Box<RawValue>) -> Self {
        Self(Arc::new(Shared {
            text,
            fact: OnceLock::new(),
            published: OnceLock::new(),
            checksum: OnceLock::new(),
        }))
    }

    /// Returns JSON null.
    pub fn null() -> Self {
        Self::of(&())
    }

    /// Returns the number of bytes of the JSON.
    pub fn size(&self) -> usize {
        self.0.text.get().len()
    }

    /// Returns true for JSON null.
    pub fn is_null(&self) -> bool {
        self.0.text.get() == "null"
    }

    /// Parses the JSON. Returns `None` if it has another type.
    pub fn read<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.0.text.get()).ok()
    }

    /// Returns a copy that has not been parsed yet, or that counts as unreadable.
    pub(crate) fn reset(&self, is_ignored: bool) -> Self {
        let copy = Self::new(self.0.text.clone());
        if is_ignored {
            // The copy is not shared yet, so the cell is empty.
            let _ = copy.0.fact.set(None);
        }
        copy
    }

    /// Returns the data extracted by `parse`. Only the first call parses.
    pub(crate) fn fact(&self, parse: impl FnOnce(&Self) -> Option<Fact>) -> Option<&Fact> {
        self.0.fact.get_or_init(|| parse(self)).as_ref()
    }

    /// Caches the checksum of the first record with this body. `record` tells it from others that share the body.
    pub(crate) fn checksum(&self, record: u64, compute: impl Fn() -> u64) -> u64 {
        match *self.0.checksum.get_or_init(|| (record, compute())) {
            (first, checksum) if first == record => checksum,
            _ => compute(),
        }
    }

    /// Returns the hash of the data that affects the network configuration and names. Only the first call computes it.
    pub fn published(&self, compute: impl FnOnce() -> u64) -> u64 {
        *self.0.published.get_or_init(compute)
    }
}

impl PartialEq for RecordBody {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0.text.get() == other.0.text.get()
    }
}

impl Serialize for RecordBody {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.text.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RecordBody {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Box::<RawValue>::deserialize(deserializer).map(Self::new)
    }
}
