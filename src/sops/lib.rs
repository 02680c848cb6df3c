//! Decrypts env files that [SOPS](https://getsops.io) has encrypted with age, in memory. Does not interpret their text.
//!
//! SOPS encrypts each value of a file named `*.env`, and any other file as a whole. A message authentication code (MAC)
//! covers all values. No error contains a key or a decrypted text.

mod cipher;
mod keys;

use std::collections::BTreeMap;

use data_encoding::HEXUPPER;
use serde_json::Value;
use sha2::{Digest, Sha256, Sha512};

use self::cipher::{DataKey, ENCRYPTED_PREFIX};
pub use self::keys::{KEY_VARIABLE, Keys};

/// Start of the names of SOPS's own entries in an env file.
const METADATA_PREFIX: &str = "sops_";

/// Why a file cannot be decrypted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SopsError {
    /// None of the keys fits.
    #[error("found no age key for {}", .0.join(" or "))]
    NoKey(Vec<String>),
    /// A source of keys is unusable.
    #[error("cannot read the age keys in {place}: {reason}")]
    InvalidKeys {
        /// A variable or a file.
        place: String,
        /// What is wrong with it.
        reason: String,
    },
    /// It needs another kind of key, or several keys.
    #[error("it is not encrypted for a single age key")]
    OtherKeys,
    /// It is YAML, INI, or JSON with other fields.
    #[error("SOPS did not encrypt it as an env file")]
    OtherFormat,
    /// A line is neither an entry nor a comment.
    #[error("line {0} is not `NAME=VALUE`")]
    InvalidLine(usize),
    /// A value or the metadata does not authenticate.
    #[error("{0} is damaged, or was changed without SOPS")]
    Damaged(String),
}

impl SopsError {
    /// Returns true if the file may be intact, and only the key is missing.
    pub fn lacks_key(&self) -> bool {
        match self {
            Self::NoKey(_) | Self::InvalidKeys { .. } | Self::OtherKeys => true,
            Self::OtherFormat | Self::InvalidLine(_) | Self::Damaged(_) => false,
        }
    }

    /// Returns what to do about it.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::NoKey(_) | Self::InvalidKeys { .. } => {
                "set `SOPS_AGE_KEY` or `SOPS_AGE_KEY_FILE`; for an app from Git, store the key with \
                 `muster secret create --variable SOPS_AGE_KEY FILE`"
            }
            Self::OtherKeys => {
                "add an age recipient with `sops rotate -i --add-age`, in one key group"
            }
            Self::OtherFormat => "encrypt it with `--input-type dotenv --output-type dotenv`",
            Self::InvalidLine(_) | Self::Damaged(_) => {
                "restore the file, and only change it with `sops edit`"
            }
        }
    }
}

/// A file that SOPS wrote.
#[derive(Debug)]
pub struct EncryptedFile {
    content: Content,
    /// By flattened name, such as `age__list_0__map_enc`.
    metadata: BTreeMap<String, String>,
}

#[derive(Debug)]
enum Content {
    /// The name and value in each line. `None` for comments, empty lines and metadata.
    Entries(Vec<Option<(String, String)>>),
    /// The whole text as one value.
    Whole(String),
}

impl EncryptedFile {
    /// Returns `None` for a file that is not encrypted.
    ///
    /// # Errors
    ///
    /// If SOPS wrote it, but it is damaged or not an env file.
    pub fn parse(text: &str) -> Result<Option<Self>, SopsError> {
        let lines = || text.split(['\n', '\r']).map(str::trim_start);
        let is_field =
            |line: &str, name: &str| line.starts_with(name) && line.contains(ENCRYPTED_PREFIX);
        if !text.contains(ENCRYPTED_PREFIX) {
            Ok(None)
        } else if text.trim_start().starts_with('{') {
            Self::parse_whole(text).map(Some)
        } else if lines().any(|line| is_field(line, "mac:") || is_field(line, "mac ")) {
            Err(SopsError::OtherFormat)
        } else if lines().any(|line| !line.starts_with('#') && line.contains(ENCRYPTED_PREFIX)) {
            // Even without metadata, so that a truncated file does not pass its ciphertexts on as passwords.
            Self::parse_entries(text).map(Some)
        } else {
            Ok(None)
        }
    }

    fn parse_entries(text: &str) -> Result<Self, SopsError> {
        // SOPS writes LF, and keeps a CR as part of a value. If its own lines have one, Git has converted the file.
        let is_converted =
            text.split('\n').any(|line| line.starts_with(METADATA_PREFIX) && line.ends_with('\r'));
        let (mut entries, mut metadata) = (Vec::new(), BTreeMap::new());
        for (index, line) in text.split('\n').enumerate() {
            let line = line.strip_suffix('\r').filter(|_| is_converted).unwrap_or(line);
            if line.trim().is_empty() || line.starts_with('#') {
                entries.push(None);
                continue;
            }
            let (name, value) = line.split_once('=').ok_or(SopsError::InvalidLine(index + 1))?;
            // Such as a value that somebody has put in quotes.
            if value.contains(ENCRYPTED_PREFIX) && !is_encrypted(value) {
                return Err(SopsError::Damaged(format!("the value of `{name}`")));
            }
            let (field, value) = (name.strip_prefix(METADATA_PREFIX), value.replace("\\n", "\n"));
            entries.push(field.is_none().then(|| (name.to_owned(), value.clone())));
            metadata.extend(field.map(|field| (field.to_owned(), value)));
        }
        Self::new(Content::Entries(entries), metadata)
    }

    fn parse_whole(text: &str) -> Result<Self, SopsError> {
        let json: Value =
            serde_json::from_str(text).map_err(|_| SopsError::Damaged("its JSON".to_owned()))?;
        let has_other_fields = json.as_object().is_none_or(|fields| fields.len() > 2);
        let data = json["data"].as_str().filter(|_| !has_other_fields);
        let mut metadata = BTreeMap::new();
        for (name, value) in json["sops"].as_object().into_iter().flatten() {
            flatten(name.clone(), value, &mut metadata);
        }
        Self::new(Content::Whole(data.ok_or(SopsError::OtherFormat)?.to_owned()), metadata)
    }

    fn new(content: Content, metadata: BTreeMap<String, String>) -> Result<Self, SopsError> {
        match ["mac", "lastmodified"].iter().all(|name| metadata.contains_key(*name)) {
            true => Ok(Self { content, metadata }),
            false => Err(SopsError::Damaged("its metadata".to_owned())),
        }
    }

    /// Returns the names of the encrypted entries. `None` if the names are encrypted, too.
    pub fn encrypted_names(&self) -> Option<Vec<&str>> {
        let Content::Entries(entries) = &self.content else { return None };
        let encrypted = entries.iter().flatten().filter(|(_, value)| is_encrypted(value));
        Some(encrypted.map(|(name, _)| name.as_str()).collect())
    }

    /// Returns only the entries that are not encrypted, each in its original line.
    pub fn unencrypted(&self) -> String {
        let Content::Entries(entries) = &self.content else { return String::new() };
        let plain =
            entries.iter().map(|entry| entry.as_ref().filter(|(_, value)| !is_encrypted(value)));
        plain
            .map(|entry| entry.map_or("\n".to_owned(), |(name, value)| line(name, value)))
            .collect()
    }

    /// Returns what `sops decrypt` prints, with empty lines for comments.
    ///
    /// # Errors
    ///
    /// If no key fits, or the file was changed without SOPS.
    pub fn decrypt(&self, keys: &Keys) -> Result<String, SopsError> {
        let key = self.data_key(keys)?;
        let covers_all =
            self.metadata.get("mac_only_encrypted").is_none_or(|value| value != "true");
        let mut mac = Sha512::new();
        if !covers_all {
            mac.update(Sha256::digest("sops"));
        }
        let mut open = |name: &str, value: &str| {
            if !is_encrypted(value) {
                mac.update(if covers_all { value } else { "" });
                return Ok(value.to_owned());
            }
            let plain = key.decrypt(value, &format!("{name}:"));
            let plain =
                plain.ok_or_else(|| SopsError::Damaged(format!("the value of `{name}`")))?;
            mac.update(&plain);
            Ok(plain)
        };
        let text = match &self.content {
            Content::Whole(data) => open("data", data)?,
            Content::Entries(entries) => {
                let lines = entries.iter().map(|entry| match entry {
                    Some((name, value)) => Ok(line(name, &open(name, value)?)),
                    None => Ok("\n".to_owned()),
                });
                lines.collect::<Result<_, SopsError>>()?
            }
        };
        let expected = key.decrypt(&self.metadata["mac"], &self.metadata["lastmodified"]);
        match expected == Some(HEXUPPER.encode(&mac.finalize())) {
            true => Ok(text),
            false => Err(SopsError::Damaged("the MAC does not match, so the file".to_owned())),
        }
    }

    fn data_key(&self, keys: &Keys) -> Result<DataKey, SopsError> {
        let fields = |suffix: &str| -> Vec<&String> {
            let of_age = self.metadata.iter().filter(|(name, _)| name.contains("age__list_"));
            of_age.filter(|(name, _)| name.ends_with(suffix)).map(|(_, value)| value).collect()
        };
        let wrapped = fields("__map_enc");
        // With several groups, each only has a share of the key.
        let is_shared = self.metadata.keys().any(|name| name.starts_with("key_groups__list_1"));
        if wrapped.is_empty() || is_shared {
            return Err(SopsError::OtherKeys);
        }
        let recipients = fields("__map_recipient").into_iter().map(|one| format!("`{one}`"));
        let key =
            keys.unwrap_any(&wrapped)?.ok_or_else(|| SopsError::NoKey(recipients.collect()))?;
        DataKey::new(&key).ok_or_else(|| SopsError::Damaged("its data key".to_owned()))
    }
}

fn is_encrypted(value: &str) -> bool {
    value.starts_with(ENCRYPTED_PREFIX)
}

fn line(name: &str, value: &str) -> String {
    format!("{name}={}\n", value.replace('\n', "\\n"))
}

/// Adds JSON metadata under the names that it has in env files.
fn flatten(name: String, value: &Value, into: &mut BTreeMap<String, String>) {
    match value {
        Value::Object(fields) => {
            fields
                .iter()
                .for_each(|(key, value)| flatten(format!("{name}__map_{key}"), value, into));
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                flatten(format!("{name}__list_{index}"), item, into);
            }
        }
        Value::String(text) => _ = into.insert(name, text.clone()),
        Value::Null | Value::Bool(_) | Value::Number(_) => _ = into.insert(name, value.to_string()),
    }
}

#[cfg(test)]
mod tests;
