//! Identifiers, each with its own type so that they cannot be confused. They occur in every record and decision, so
//! copies share their text.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest, Sha256};

/// Bytes of an id that are compared without following its pointer: all of a [`HostId`], and most names.
const PREFIX_LEN: usize = 16;

/// The first bytes of a text as two numbers that compare like them. A shorter text ends with zeros.
fn prefix_of(text: &str) -> [u64; 2] {
    let mut bytes = [0; PREFIX_LEN];
    let length = text.len().min(PREFIX_LEN);
    bytes[..length].copy_from_slice(&text.as_bytes()[..length]);
    let number = u128::from_be_bytes(bytes);
    [(number >> 64) as u64, number as u64]
}

macro_rules! string_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, JsonSchema)]
        #[schemars(with = "String")]
        pub struct $name {
            /// See [`prefix_of`]. Every decision uses maps of ids, and without it, comparing keys takes a quarter of
            /// the time.
            start: [u64; 2],
            text: Arc<str>,
        }

        impl $name {
            /// Wraps a text that is known to be valid.
            pub fn new(text: impl AsRef<str>) -> Self {
                let text = text.as_ref();
                Self { start: prefix_of(text), text: Arc::from(text) }
            }

            /// Returns the text.
            pub fn as_str(&self) -> &str {
                &self.text
            }
        }

        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                // Without calls, which are not inlined in builds for tests or for size.
                let ([a0, a1], [b0, b1]) = (self.start, other.start);
                let (ours, theirs) = if a0 == b0 { (a1, b1) } else { (a0, b0) };
                if ours != theirs {
                    return if ours < theirs { Ordering::Less } else { Ordering::Greater };
                }
                match (self.text.len(), other.text.len()) {
                    (ours @ ..=PREFIX_LEN, theirs @ ..=PREFIX_LEN) => ours.cmp(&theirs),
                    _ => self.text.cmp(&other.text),
                }
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl PartialEq for $name {
            #[inline]
            fn eq(&self, other: &Self) -> bool {
                self.start == other.start
                    && self.text.len() == other.text.len()
                    && (self.text.len() <= PREFIX_LEN
                        || Arc::ptr_eq(&self.text, &other.text)
                        || self.text == other.text)
            }
        }

        impl Eq for $name {}

        impl Hash for $name {
            fn hash<H: Hasher>(&self, state: &mut H) {
                self.text.hash(state);
            }
        }

        /// Hosts compare hashes of this text, so it must not change.
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.text).finish()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.text)
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(&self.text)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer).map(Self::new)
            }
        }

        impl From<&str> for $name {
            fn from(text: &str) -> Self {
                Self::new(text)
            }
        }
    };
}

string_id! {
    /// A host: the first 16 hexadecimal digits of the SHA-256 of its public key.
    HostId
}
string_id! {
    /// An app: the Compose project name, `[a-z0-9][a-z0-9_-]*`.
    AppName
}

impl AppName {
    /// Returns true if Docker Compose accepts it as a project name.
    pub fn is_valid(&self) -> bool {
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        let name = self.as_str();
        name.starts_with(plain) && name.chars().all(|c| plain(c) || matches!(c, '-' | '_'))
    }
}
string_id! {
    /// A deployment and its service: the key under `services:`.
    ServiceName
}
string_id! {
    /// A network of an app: the key under `networks:`.
    NetworkName
}
string_id! {
    /// A revision: SHA-256 of its canonical JSON, in hexadecimal.
    RevisionId
}

impl RevisionId {
    /// Returns the first 12 digits for display.
    pub fn short(&self) -> &str {
        self.text.get(..12).unwrap_or(&self.text)
    }
}

/// A numbered replica of a deployment, written as `app/service/1`. Numbers start at 1, as in Compose.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct ReplicaId {
    /// The app.
    pub app: AppName,
    /// The deployment.
    pub service: ServiceName,
    /// Number of the replica, from 1. For a global deployment, the plan assigns one to each host.
    pub index: u32,
}

/// Maximum length of a hostname: the kernel allows 64 bytes, and a DNS label 63.
const HOSTNAME_MAX: usize = 63;

impl ReplicaId {
    /// Returns the default hostname of its container: `service-1`.
    pub fn hostname(&self) -> String {
        let index = format!("-{}", self.index);
        let length_max = HOSTNAME_MAX.saturating_sub(index.len());
        let service: String = self.service.as_str().chars().take(length_max).collect();
        service + &index
    }

    /// Returns the name that Docker Compose gives its container: `app-service-1`.
    pub fn container_name(&self) -> String {
        format!("{}-{}-{}", self.app, self.service, self.index)
    }

    /// Returns the name that Docker Compose gives a one-off container: `app-service-run-0123456789ab`. The name of the
    /// service ends with `-run`.
    pub fn one_off_name(&self) -> String {
        let Self { app, service, index } = self;
        let hash = stable_hash(&[app.as_str(), service.as_str(), &index.to_string()]);
        format!("{app}-{service}-{:012x}", hash >> 16)
    }

    /// Returns a name that only the container of this generation has.
    pub fn unique_name(&self, generation: Generation) -> String {
        format!("{}.{generation}", self.container_name())
    }
}

impl fmt::Display for ReplicaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.app, self.service, self.index)
    }
}

/// Increases by one each time a replica is moved or changed. Lower ones are rejected.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Generation(pub u64);

impl Generation {
    /// Returns the next generation.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// Updates the highest known generation of each key.
    pub fn raise<K: Ord>(highest: &mut BTreeMap<K, Self>, key: K, seen: Self) {
        let known = highest.entry(key).or_default();
        *known = seen.max(*known);
    }
}

impl fmt::Display for Generation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Returns the SHA-256 of `bytes` in lower-case hexadecimal.
pub fn sha256_hex(bytes: &[u8]) -> String {
    Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns a hash of some words that is the same on every host. Used for rendezvous hashing and stable address
/// selection. The words are length-prefixed, so that `["ab","c"]` and `["a","bc"]` differ.
pub fn stable_hash<W: AsRef<[u8]>>(parts: &[W]) -> u64 {
    let mut digest = Sha256::new();
    for word in parts.iter().map(AsRef::as_ref) {
        digest.update((word.len() as u64).to_be_bytes());
        digest.update(word);
    }
    let bytes = digest.finalize();
    bytes.iter().take(8).fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

/// Returns the rendezvous weight of a host for a name.
pub fn weight(name: &str, host: &HostId) -> u64 {
    stable_hash(&["home", name, host.as_str()])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_compare_like_strings() {
        let long = "a name that is longer";
        let texts = ["", "a", "a\0", "b", "sixteen-letters-", "sixteen-letters-\0", "zwölf", long];
        let texts = texts.into_iter().chain([long, "a name that is other", "a name that is l"]);
        let texts: Vec<&str> = texts.collect();
        for (a, b) in texts.iter().flat_map(|a| texts.iter().map(move |b| (*a, *b))) {
            let ids = (AppName::new(a), AppName::new(b));
            assert_eq!(ids.0.cmp(&ids.1), a.cmp(b), "{a:?} and {b:?}");
            assert_eq!(ids.0 == ids.1, a == b, "{a:?} and {b:?}");
        }
    }

    #[test]
    fn container_names_match_docker_compose() {
        let replica = ReplicaId { app: "shop".into(), service: "web-run".into(), index: 3 };
        assert_eq!(replica.container_name(), "shop-web-run-3");
        assert_eq!(replica.unique_name(Generation(7)), "shop-web-run-3.7");
        let name = replica.one_off_name();
        let hash = name.strip_prefix("shop-web-run-").unwrap();
        assert!(hash.len() == 12 && hash.chars().all(|c| c.is_ascii_hexdigit()), "{name}");
        assert_ne!(name, ReplicaId { index: 4, ..replica }.one_off_name());
    }

    #[test]
    fn hashed_debug_format_is_stable() {
        assert_eq!(format!("{:?}", HostId::new("h1")), r#"HostId("h1")"#);
    }
}
