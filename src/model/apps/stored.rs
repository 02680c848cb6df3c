//! Configs and secrets that the cluster stores for Compose files with `external: true`, and logins for registries. Each
//! is split into parts that are small enough to be sent together with other records.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AppName, WallSeconds};

/// Maximum length of a name in characters, as in Docker Swarm.
const NAME_MAX: usize = 64;
/// Maximum length of a host name with a port.
const REGISTRY_MAX: usize = 253 + ":65535".len();

/// A config or a secret.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Default,
    Serialize,
    Deserialize,
    JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum StoredKind {
    /// Everybody with access to the cluster can read its content.
    #[default]
    Config,
    /// Only containers and operators can read the content.
    Secret,
    /// A secret for interpolation, see [`variable_name`].
    Variable,
    /// The project and expiry of a deploy token, named after the id of its key. Managed by agents.
    Token,
    /// A [`RegistryLogin`](crate::RegistryLogin), named after the registry. Only agents can read it.
    Login,
    /// The digest to which a tag is pinned. Managed by agents.
    Image,
    /// [`BackupSettings`](crate::BackupSettings). Only agents can read the settings.
    Backup,
    /// Settings for sites, and the keys of the accounts and CAs that issue their certificates. Only
    /// agents can read them.
    Ingress,
    /// A certificate for sites with its key, named after the first host name. Only agents can read it.
    Certificate,
    /// A [`Channel`](crate::Channel) for alerts. Only agents can read it.
    Channel,
    /// An [`OpenAlert`](crate::OpenAlert). Managed by agents.
    Alert,
    /// A [`LogSink`](crate::LogSink). Only agents can read it.
    Sink,
    /// A [`ProjectEntry`](crate::ProjectEntry). Only agents can read it.
    Project,
    /// The Git branch that an app follows, named after the app. Only agents can read it.
    Git,
    /// Settings of the dashboard. Only agents can read them.
    Dashboard,
    /// A [`FloatingAddress`](crate::FloatingAddress), named after the address.
    Address,
    /// An [`AppSource`](crate::AppSource). Managed by agents.
    Source,
}

impl StoredKind {
    /// Returns `config` or `secret`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Config => "config",
            Self::Secret => "secret",
            Self::Variable => "variable",
            Self::Token => "token",
            Self::Login => "login",
            Self::Image => "image",
            Self::Backup => "backup",
            Self::Ingress => "ingress",
            Self::Certificate => "certificate",
            Self::Channel => "channel",
            Self::Alert => "alert",
            Self::Sink => "sink",
            Self::Project => "project",
            Self::Git => "git",
            Self::Dashboard => "dashboard",
            Self::Address => "address",
            Self::Source => "source",
        }
    }

    /// Returns the command that manages this kind.
    pub fn command(self) -> &'static str {
        match self {
            Self::Config => "muster configs",
            Self::Secret | Self::Variable => "muster secret",
            Self::Token => "muster access token",
            Self::Login => "muster image registry",
            Self::Image => "muster pull",
            Self::Backup => "muster backup",
            Self::Ingress | Self::Certificate => "muster ingress",
            Self::Channel | Self::Alert => "muster alert",
            Self::Sink => "muster cluster log-sink",
            Self::Project => "muster access",
            Self::Git => "muster git",
            Self::Dashboard => "muster dashboard",
            Self::Address => "muster network address",
            Self::Source => "muster up",
        }
    }

    /// Maximum size of the content in KiB. The limits for configs and secrets are as in Docker Swarm.
    pub fn kib_max(self) -> usize {
        match self {
            Self::Config => 1000,
            Self::Secret => 500,
            Self::Source => 2048,
            Self::Variable
            | Self::Token
            | Self::Login
            | Self::Image
            | Self::Backup
            | Self::Ingress
            | Self::Certificate
            | Self::Channel
            | Self::Alert
            | Self::Sink
            | Self::Project
            | Self::Git
            | Self::Address
            | Self::Dashboard => 64,
        }
    }
}

impl fmt::Display for StoredKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Identifies a stored config or secret.
#[derive(
    Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
pub struct StoredName {
    /// The object's kind. A config and a secret may have the same name.
    pub kind: StoredKind,
    /// The object's name, as in the `name` of a Compose file.
    pub name: String,
}

impl StoredName {
    /// Creates a name without checking it.
    pub fn new(kind: StoredKind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }

    /// Returns true if Docker accepts the name, or if it can be a registry.
    pub fn is_valid(&self) -> bool {
        let mut bytes = self.name.as_bytes();
        let (more, max) = match self.kind {
            StoredKind::Config
            | StoredKind::Secret
            | StoredKind::Token
            | StoredKind::Image
            | StoredKind::Backup
            | StoredKind::Ingress
            | StoredKind::Channel
            | StoredKind::Alert
            | StoredKind::Sink
            | StoredKind::Project
            | StoredKind::Git
            | StoredKind::Source
            | StoredKind::Dashboard => (&b"-_."[..], NAME_MAX),
            StoredKind::Address => return self.name.parse::<std::net::IpAddr>().is_ok(),
            StoredKind::Variable => {
                let (project, name) = self.as_variable();
                let fits = self.name.len() <= REGISTRY_MAX;
                return fits && is_variable_name(name) && project.is_none_or(|app| app.is_valid());
            }
            StoredKind::Login => (&b"-_.:"[..], REGISTRY_MAX),
            StoredKind::Certificate => {
                bytes = bytes.strip_prefix(b"*.").unwrap_or(bytes);
                (&b"-."[..], REGISTRY_MAX)
            }
        };
        let is_inner = |byte: &u8| byte.is_ascii_alphanumeric() || more.contains(byte);
        let ends = [bytes.first(), bytes.last()];
        bytes.len() <= max
            && bytes.iter().all(is_inner)
            && ends.iter().all(|end| end.is_some_and(u8::is_ascii_alphanumeric))
    }
}

/// Returns the name under which a variable of a project, or else of the cluster, is stored.
pub fn variable_name(project: Option<&AppName>, name: &str) -> StoredName {
    let prefix = project.map(|project| format!("{project}.")).unwrap_or_default();
    StoredName { kind: StoredKind::Variable, name: prefix + name }
}

impl StoredName {
    /// Returns the project and the name of a variable. The reverse of [`variable_name`].
    pub fn as_variable(&self) -> (Option<AppName>, &str) {
        match self.name.split_once('.') {
            Some((project, name)) => (Some(AppName::new(project)), name),
            None => (None, &self.name),
        }
    }
}

/// Returns true for a name that Compose can interpolate.
pub fn is_variable_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

impl fmt::Display for StoredName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            StoredKind::Config
            | StoredKind::Secret
            | StoredKind::Token
            | StoredKind::Channel
            | StoredKind::Alert
            | StoredKind::Source
            | StoredKind::Project => {
                write!(f, "{} `{}`", self.kind, self.name)
            }
            StoredKind::Variable => match self.as_variable() {
                (Some(project), name) => write!(f, "variable `{name}` of app `{project}`"),
                (None, name) => write!(f, "variable `{name}`"),
            },
            StoredKind::Address => write!(f, "floating address `{}`", self.name),
            StoredKind::Sink => write!(f, "log sink `{}`", self.name),
            StoredKind::Git => write!(f, "Git source of `{}`", self.name),
            StoredKind::Dashboard => f.write_str("settings of the dashboard"),
            StoredKind::Login => write!(f, "login for `{}`", self.name),
            StoredKind::Image => write!(f, "image `{}`", self.name),
            StoredKind::Backup => f.write_str("settings of backups"),
            StoredKind::Ingress => f.write_str("settings for sites"),
            StoredKind::Certificate => write!(f, "certificate for `{}`", self.name),
        }
    }
}

/// Identifies a part of a stored config or secret. Written as `secret/NAME/0`, because older agents only forward
/// records whose keys are text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct PieceKey {
    /// The config or secret.
    pub name: StoredName,
    /// Index of the part.
    pub index: u32,
}

impl From<PieceKey> for String {
    fn from(key: PieceKey) -> Self {
        let PieceKey { name: StoredName { kind, name }, index } = key;
        format!("{kind}/{name}/{index}")
    }
}

/// The text is not a valid [`PieceKey`].
#[derive(Debug, thiserror::Error)]
#[error("not the key of a config or secret")]
pub struct InvalidPieceKey;

impl TryFrom<String> for PieceKey {
    type Error = InvalidPieceKey;

    fn try_from(text: String) -> Result<Self, InvalidPieceKey> {
        let mut parts = text.split('/');
        let (kind, name, index) = (parts.next(), parts.next(), parts.next());
        let kind = match kind {
            Some("config") => StoredKind::Config,
            Some("secret") => StoredKind::Secret,
            Some("variable") => StoredKind::Variable,
            Some("token") => StoredKind::Token,
            Some("login") => StoredKind::Login,
            Some("image") => StoredKind::Image,
            Some("backup") => StoredKind::Backup,
            Some("ingress") => StoredKind::Ingress,
            Some("certificate") => StoredKind::Certificate,
            Some("channel") => StoredKind::Channel,
            Some("alert") => StoredKind::Alert,
            Some("sink") => StoredKind::Sink,
            Some("project") => StoredKind::Project,
            Some("address") => StoredKind::Address,
            Some("source") => StoredKind::Source,
            Some("git") => StoredKind::Git,
            Some("dashboard") => StoredKind::Dashboard,
            Some(_) | None => return Err(InvalidPieceKey),
        };
        let name = StoredName { kind, name: name.unwrap_or_default().to_owned() };
        let index = index.and_then(|index| u32::from_str(index).ok()).ok_or(InvalidPieceKey)?;
        let key = Self { name, index };
        // Only accept the canonical form, so that different texts never refer to the same record.
        if parts.next().is_none() && String::from(key.clone()) == text {
            Ok(key)
        } else {
            Err(InvalidPieceKey)
        }
    }
}

/// A part of a stored config or secret: a register that any member may write in a record of its own. The first part
/// with the highest number applies, then the first part of the highest writer. That writer's other parts with the same
/// number belong to the same object.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Piece {
    /// One more than the winning number when this was written.
    pub number: u64,
    /// Describes the whole object. `None` in all parts except for the first one, and after removal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub about: Option<StoredInfo>,
    /// This part of the content in base64.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("Piece").field("number", &self.number).finish_non_exhaustive()
    }
}

/// Describes a stored config or secret.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct StoredInfo {
    /// Time of creation.
    pub created: WallSeconds,
    /// Time of the last change of the content.
    pub updated: WallSeconds,
    /// Size of the content in bytes.
    pub size: u64,
    /// Number of parts.
    pub pieces: u32,
    /// Labels.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
}

/// A config or secret to store, or to remove.
#[derive(Clone, PartialEq)]
pub struct StoredChange {
    /// Kind and name.
    pub name: StoredName,
    /// The object's description and its content in base64; `None` removes the object. [`StoredInfo::pieces`] is set
    /// when the object is stored.
    pub file: Option<(StoredInfo, String)>,
}

impl fmt::Debug for StoredChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep secrets out of logs.
        f.debug_struct("StoredChange").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{OtherKey, RecordKey};

    fn secret(name: &str) -> StoredName {
        StoredName { kind: StoredKind::Secret, name: name.to_owned() }
    }

    #[test]
    fn name_validation_matches_docker() {
        let longest = "x".repeat(NAME_MAX);
        for name in ["a", "db_password", "site.conf-2", "0", &longest] {
            assert!(secret(name).is_valid(), "{name}");
        }
        let too_long = "x".repeat(NAME_MAX + 1);
        for name in ["", "_a", "a.", "a/b", "a b", "é", &too_long] {
            assert!(!secret(name).is_valid(), "{name}");
        }
    }

    #[test]
    fn login_is_named_after_its_registry() {
        let login = |name: &str| StoredName { kind: StoredKind::Login, name: name.to_owned() };
        assert!(login("registry.example:5000").is_valid() && !login("ghcr.io/me").is_valid());
        let certificate = |name: &str| {
            StoredName { kind: StoredKind::Certificate, name: name.to_owned() }.is_valid()
        };
        assert!(certificate("*.example.org") && certificate("example.org"));
        assert!(!certificate("*.*.example.org") && !certificate("*"));
        let key = PieceKey { name: login("localhost:5000"), index: 0 };
        let text = String::from(key.clone());
        assert_eq!(
            (text.as_str(), PieceKey::try_from(text.clone()).ok()),
            ("login/localhost:5000/0", Some(key))
        );
    }

    #[test]
    fn keys_are_strings_that_older_agents_forward() {
        let key = RecordKey::Stored(PieceKey { name: secret("db_password"), index: 3 });
        let json = serde_json::to_value(&key).unwrap();
        assert_eq!(json, serde_json::json!({"stored": "secret/db_password/3"}));
        let older: OtherKey = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(older).unwrap(), json);
        assert_eq!(serde_json::from_value::<RecordKey>(json).unwrap(), key);
        for other in ["volume/a/0", "secret/a", "secret/a/0/0", "secret/a/00", "secret/a/-1"] {
            let json = serde_json::json!({ "stored": other });
            let read: RecordKey = serde_json::from_value(json.clone()).unwrap();
            assert!(matches!(read, RecordKey::Other(_)), "{other}: {read:?}");
            assert_eq!(serde_json::to_value(read).unwrap(), json);
        }
    }
}
