//! Agrees on the cipher and the first keys for packets that travel beside a tunnel's connection.
//!
//! TLS keeps its exporter secret for as long as the connection lasts. Keys derived from that alone could be derived
//! again, so an X25519 exchange with one-time keys is mixed in.

use std::fmt;

use quinn::{Connection, Side};
use ring::hmac;
use serde::{Deserialize, Serialize};
use x25519_dalek::{PublicKey, StaticSecret};
use zeroize::Zeroize;

use crate::paths::wire::Session;
use crate::random::random_bytes;

/// Label for exporting keys from TLS (RFC 5705, 4).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-muster-tunnel";
/// An offer is a public key and a cipher. Later versions may append to it.
const OFFER_MAX: usize = 1024;

/// Encrypts container packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cipher {
    /// Used if both hosts prefer it.
    Aes256Gcm = 0,
    /// Several times faster on processors without AES instructions.
    ChaCha20Poly1305 = 1,
}

impl Cipher {
    /// Returns the faster one on this processor.
    pub fn fastest() -> Self {
        #[cfg(target_arch = "x86_64")]
        let has_aes = is_x86_feature_detected!("aes") && is_x86_feature_detected!("pclmulqdq");
        #[cfg(target_arch = "aarch64")]
        let has_aes = std::arch::is_aarch64_feature_detected!("aes");
        #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
        let has_aes = false;
        if has_aes { Self::Aes256Gcm } else { Self::ChaCha20Poly1305 }
    }
}

/// The key of one direction. Erased when dropped.
#[derive(Serialize, Deserialize)]
pub struct SessionKey {
    /// Identifies the packets.
    pub session: Session,
    /// Their cipher.
    pub cipher: Cipher,
    /// Must never be used by two senders, or nonces would repeat.
    pub secret: [u8; 32],
}

impl Drop for SessionKey {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionKey").field("session", &self.session).finish_non_exhaustive()
    }
}

/// The keys of both directions.
#[derive(Debug, Serialize, Deserialize)]
pub struct TunnelKeys {
    /// For packets to the peer.
    pub outgoing: SessionKey,
    /// For packets from the peer.
    pub incoming: SessionKey,
}

/// See [`super::Tunnel::exchange_keys`].
pub(super) async fn exchange(connection: &Connection, preferred: Cipher) -> Option<TunnelKeys> {
    let private = StaticSecret::from(random_bytes::<32>());
    let offer = [&PublicKey::from(&private).to_bytes()[..], &[preferred as u8]].concat();
    connection.open_uni().await.ok()?.write_all(&offer).await.ok()?;
    let theirs = connection.accept_uni().await.ok()?.read_to_end(OFFER_MAX).await.ok()?;
    let [public @ .., cipher] = *theirs.first_chunk::<33>()?;
    let cipher = if cipher == preferred as u8 { preferred } else { Cipher::ChaCha20Poly1305 };
    let shared = private.diffie_hellman(&public.into());
    let key = |sender: Side| {
        let context = if sender.is_client() { b"client" } else { b"server" };
        let mut material = [0; 4 + 32];
        connection.export_keying_material(&mut material, EXPORTER_LABEL, context).ok()?;
        let (session, salt) = material.split_first_chunk()?;
        let secret = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, salt), shared.as_bytes());
        let session = Session(u32::from_be_bytes(*session));
        Some(SessionKey { session, cipher, secret: *secret.as_ref().first_chunk()? })
    };
    shared.was_contributory().then_some(())?;
    Some(TunnelKeys { outgoing: key(connection.side())?, incoming: key(!connection.side())? })
}
