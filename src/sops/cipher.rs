//! Decrypts single values: `ENC[AES256_GCM,data:…,iv:…,tag:…,type:…]`.

use aes_gcm::aead::consts::U32;
use aes_gcm::aead::{Aead, KeyInit, Payload};
use aes_gcm::aes::Aes256;
use aes_gcm::{AesGcm, Nonce};
use data_encoding::BASE64;

pub(crate) const ENCRYPTED_PREFIX: &str = "ENC[AES256_GCM,";

/// The key of one file.
pub(crate) struct DataKey(AesGcm<Aes256, U32>);

impl DataKey {
    pub(crate) fn new(bytes: &[u8]) -> Option<Self> {
        AesGcm::new_from_slice(bytes).ok().map(Self)
    }

    /// Returns `None` unless the value is authentic and belongs to `context`.
    pub(crate) fn decrypt(&self, value: &Ciphertext<'_>, context: &str) -> Option<Vec<u8>> {
        let payload = Payload { msg: &value.sealed, aad: context.as_bytes() };
        self.0.decrypt(&value.nonce, payload).ok()
    }
}

/// One encrypted value.
pub(crate) struct Ciphertext<'t> {
    /// The data and its tag.
    sealed: Vec<u8>,
    nonce: Nonce<U32>,
    /// The type of the plaintext, such as `str` or `int`.
    pub(crate) kind: &'t str,
}

impl<'t> Ciphertext<'t> {
    pub(crate) fn parse(value: &'t str) -> Option<Self> {
        let mut fields =
            value.trim_end().strip_prefix(ENCRYPTED_PREFIX)?.strip_suffix(']')?.split(',');
        let mut next =
            |name: &str| BASE64.decode(fields.next()?.strip_prefix(name)?.as_bytes()).ok();
        let (data, iv, tag) = (next("data:")?, next("iv:")?, next("tag:")?);
        let nonce = Nonce::<U32>::try_from(iv.as_slice()).ok()?;
        let kind = fields.next()?.strip_prefix("type:")?;
        Some(Self { sealed: [data, tag].concat(), nonce, kind })
    }
}
