//! The entries that SOPS adds to a file: its wrapped key, and the MAC of its values.

use std::collections::BTreeMap;

use data_encoding::HEXUPPER;
use sha2::{Digest, Sha256, Sha512};

use crate::cipher::{Ciphertext, DataKey};
use crate::{Keys, SopsError, is_encrypted};

/// By flattened name, such as `age__list_0__map_enc`.
#[derive(Debug)]
pub(crate) struct Metadata(BTreeMap<String, String>);

impl Metadata {
    pub(crate) fn new(entries: Vec<(String, String)>) -> Result<Self, SopsError> {
        let entries = BTreeMap::from_iter(entries);
        match ["mac", "lastmodified"].iter().all(|name| entries.contains_key(*name)) {
            true => Ok(Self(entries)),
            false => Err(SopsError::Damaged("its metadata".to_owned())),
        }
    }

    pub(crate) fn reader(&self, keys: &Keys) -> Result<Reader<'_>, SopsError> {
        let covers_all = self.0.get("mac_only_encrypted").is_none_or(|value| value != "true");
        let mut mac = Sha512::new();
        if !covers_all {
            mac.update(Sha256::digest("sops"));
        }
        Ok(Reader { metadata: self, key: self.data_key(keys)?, mac, covers_all })
    }

    fn data_key(&self, keys: &Keys) -> Result<DataKey, SopsError> {
        let fields = |suffix: &str| -> Vec<&String> {
            let of_age = self.0.iter().filter(|(name, _)| name.contains("age__list_"));
            of_age.filter(|(name, _)| name.ends_with(suffix)).map(|(_, value)| value).collect()
        };
        let mut recipients = fields("__map_recipient");
        recipients.retain(|recipient| !recipient.starts_with("ssh-"));
        // With several groups, each only has a share of the key.
        let is_shared = self.0.keys().any(|name| name.starts_with("key_groups__list_1"));
        if recipients.is_empty() || is_shared {
            return Err(SopsError::OtherKeys);
        }
        let missing =
            || SopsError::NoKey(recipients.iter().map(|one| format!("`{one}`")).collect());
        let key = keys.unwrap_any(&fields("__map_enc"), &recipients)?.ok_or_else(missing)?;
        DataKey::new(&key).ok_or_else(|| SopsError::Damaged("its data key".to_owned()))
    }
}

/// Decrypts the values of a file in their order. They only count after [`Self::verify`].
pub(crate) struct Reader<'m> {
    metadata: &'m Metadata,
    key: DataKey,
    mac: Sha512,
    covers_all: bool,
}

impl Reader<'_> {
    /// Returns the plaintext and its type. `path` has the keys that lead to the value.
    pub(crate) fn value<'t>(
        &mut self,
        path: &[&str],
        value: &'t str,
    ) -> Result<(Vec<u8>, &'t str), SopsError> {
        if !is_encrypted(value) {
            self.unencrypted(value);
            return Ok((value.into(), "str"));
        }
        let value = Ciphertext::parse(value).ok_or_else(|| damaged(path))?;
        let plain = self.key.decrypt(&value, &format!("{}:", path.join(":")));
        let plain = plain.ok_or_else(|| damaged(path))?;
        if value.kind != "comment" {
            self.mac.update(&plain);
        }
        Ok((plain, value.kind))
    }

    pub(crate) fn text(&mut self, path: &[&str], value: &str) -> Result<String, SopsError> {
        String::from_utf8(self.value(path, value)?.0).map_err(|_| damaged(path))
    }

    pub(crate) fn unencrypted(&mut self, value: &str) {
        self.mac.update(if self.covers_all { value } else { "" });
    }

    pub(crate) fn verify(self) -> Result<(), SopsError> {
        let expected = Ciphertext::parse(&self.metadata.0["mac"])
            .and_then(|mac| self.key.decrypt(&mac, &self.metadata.0["lastmodified"]));
        match expected == Some(HEXUPPER.encode(&self.mac.finalize()).into_bytes()) {
            true => Ok(()),
            false => Err(SopsError::Damaged("the MAC does not match, so the file".to_owned())),
        }
    }
}

pub(crate) fn damaged(path: &[&str]) -> SopsError {
    SopsError::Damaged(format!("the value of `{}`", path.join(".")))
}
