//! Encrypts the packets of one direction of a tunnel, and rejects replayed packets. Pure.
//!
//! Each packet has a number, which is its nonce. The numbers are divided into epochs. The key of each epoch is derived
//! from the previous key, which is then erased, so a stolen key does not decrypt earlier traffic.

use std::cell::OnceCell;

use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Prk};
use serde::{Deserialize, Serialize};

use super::bundle::Bundle;
use muster_swarm::wire::{HEADER_LEN, Session, data_header, packet_number};
use muster_swarm::{Cipher, SessionKey};

/// Length of the authentication tag in bytes.
const TAG_LEN: usize = 16;
/// Bytes that encryption adds to a packet.
pub(super) const OVERHEAD: usize = HEADER_LEN + TAG_LEN;
/// Number of packets per key: the confidentiality limit of AES-GCM (RFC 9001, 6.6).
const PACKETS_PER_EPOCH: u64 = 1 << 23;
/// Size of the replay window in blocks of 64 packets. Tolerates reordering across `BLOCKS - 1` blocks.
const WINDOW_BLOCKS: u64 = 128;

/// Number of epochs that a receiver may have missed. Limits the work that a forged packet causes.
const EPOCHS_AHEAD_MAX: u64 = 8;

/// The key of one epoch.
#[derive(Serialize, Deserialize)]
struct Key {
    epoch: u64,
    key: SessionKey,
    #[serde(skip)]
    expanded: OnceCell<LessSafeKey>,
}

impl Key {
    fn first(key: SessionKey) -> Self {
        Self { epoch: 0, key, expanded: OnceCell::new() }
    }

    fn next(&self) -> Self {
        let mut key = SessionKey { secret: [0; 32], ..self.key };
        let current = Prk::new_less_safe(HKDF_SHA256, &self.key.secret);
        let filled =
            current.expand(&[b"next"], HKDF_SHA256).and_then(|next| next.fill(&mut key.secret));
        filled.expect("a secret is as long as a hash");
        Self { epoch: self.epoch + 1, key, expanded: OnceCell::new() }
    }

    fn aead(&self) -> &LessSafeKey {
        self.expanded.get_or_init(|| expand(self.key.cipher, &self.key.secret))
    }
}

impl Drop for Key {
    fn drop(&mut self) {
        // `ring` does not erase its keys.
        if let Some(expanded) = self.expanded.get_mut() {
            *expanded = expand(self.key.cipher, &[0; 32]);
            std::hint::black_box(expanded);
        }
    }
}

fn expand(cipher: Cipher, secret: &[u8; 32]) -> LessSafeKey {
    let algorithm = match cipher {
        Cipher::Aes256Gcm => &AES_256_GCM,
        Cipher::ChaCha20Poly1305 => &CHACHA20_POLY1305,
    };
    let secret = Prk::new_less_safe(HKDF_SHA256, secret);
    let key = secret.expand(&[b"key"], algorithm).expect("one key is within the limit of HKDF");
    LessSafeKey::new(UnboundKey::from(key))
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// The sending end.
#[derive(Serialize, Deserialize)]
pub(super) struct Sealer {
    key: Key,
    /// Number of the next packet. Its 56 bits in the header last for centuries.
    next: u64,
}

impl Sealer {
    pub(super) fn new(key: SessionKey) -> Self {
        Self { key: Key::first(key), next: 0 }
    }

    /// Skips the rest of the epoch.
    pub(super) fn rekey(&mut self) {
        self.next = self.next.next_multiple_of(PACKETS_PER_EPOCH);
    }

    /// Appends the bundle to `out`, as one encrypted packet.
    pub(super) fn seal(&mut self, bundle: Bundle<'_>, out: &mut Vec<u8>) {
        let number = self.next;
        self.next += 1;
        while self.key.epoch < number / PACKETS_PER_EPOCH {
            self.key = self.key.next();
        }
        out.extend_from_slice(&data_header(self.key.key.session, number));
        let start = out.len();
        bundle.iter().for_each(|packet| out.extend_from_slice(packet));
        let text = &mut out[start..];
        let tag = self.key.aead().seal_in_place_separate_tag(nonce(number), Aad::empty(), text);
        out.extend_from_slice(tag.expect("a packet is within the limit of the cipher").as_ref());
    }
}

/// The receiving end.
#[derive(Serialize, Deserialize)]
pub(super) struct Opener {
    current: Epoch,
    /// For packets that were overtaken.
    previous: Option<Epoch>,
}

#[derive(Serialize, Deserialize)]
struct Epoch {
    key: Key,
    seen: ReplayWindow,
}

impl Epoch {
    fn open<'p>(&mut self, number: u64, packet: &'p mut [u8]) -> Option<&'p [u8]> {
        self.seen.is_new(number).then_some(())?;
        let text = &mut packet[HEADER_LEN..];
        let content = self.key.aead().open_in_place(nonce(number), Aad::empty(), text).ok()?;
        // Only an authentic packet may change the state.
        self.seen.insert(number);
        Some(content)
    }
}

impl Opener {
    pub(super) fn new(key: SessionKey) -> Self {
        Self { current: Epoch { key: Key::first(key), seen: ReplayWindow::new() }, previous: None }
    }

    pub(super) fn session(&self) -> Session {
        self.current.key.key.session
    }

    /// Decrypts a packet in place and returns its content. Returns `None` if it is forged, replayed or too old.
    pub(super) fn open<'p>(&mut self, packet: &'p mut [u8]) -> Option<&'p [u8]> {
        let number = packet_number(packet)?;
        let epoch = number / PACKETS_PER_EPOCH;
        match epoch.checked_sub(self.current.key.epoch) {
            Some(0) => self.current.open(number, packet),
            Some(ahead @ ..=EPOCHS_AHEAD_MAX) => {
                let key = (1..ahead).fold(self.current.key.next(), |key, _| key.next());
                let mut later = Epoch { key, seen: ReplayWindow::new() };
                let content = later.open(number, packet)?;
                self.previous = Some(std::mem::replace(&mut self.current, later));
                Some(content)
            }
            Some(_) => None,
            None => {
                self.previous.as_mut().filter(|old| old.key.epoch == epoch)?.open(number, packet)
            }
        }
    }
}

/// The numbers of recent packets, as a ring of bitmaps (RFC 6479).
#[derive(Serialize, Deserialize)]
struct ReplayWindow {
    /// Block of the highest number so far.
    top: u64,
    blocks: Vec<u64>,
}

impl ReplayWindow {
    fn new() -> Self {
        Self { top: 0, blocks: vec![0; WINDOW_BLOCKS as usize] }
    }

    fn slot(block: u64) -> usize {
        (block % WINDOW_BLOCKS) as usize
    }

    fn is_new(&self, number: u64) -> bool {
        let (block, bit) = (number / 64, 1 << (number % 64));
        block > self.top
            || self.top - block < WINDOW_BLOCKS && self.blocks[Self::slot(block)] & bit == 0
    }

    fn insert(&mut self, number: u64) {
        let block = number / 64;
        for entered in (self.top + 1..=block).take(WINDOW_BLOCKS as usize) {
            self.blocks[Self::slot(entered)] = 0;
        }
        self.top = self.top.max(block);
        self.blocks[Self::slot(block)] |= 1 << (number % 64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> SessionKey {
        SessionKey { session: Session(1), cipher: Cipher::Aes256Gcm, secret: [byte; 32] }
    }

    fn sealed(number: u64, content: &[u8]) -> Vec<u8> {
        let mut sealer = Sealer { next: number, ..Sealer::new(key(7)) };
        let mut packet = Vec::new();
        sealer.seal(&[content], &mut packet);
        packet
    }

    fn opened(opener: &mut Opener, mut packet: Vec<u8>) -> Option<Vec<u8>> {
        opener.open(&mut packet).map(<[u8]>::to_vec)
    }

    /// Delivers the packets with these numbers in order, and checks which are accepted.
    #[track_caller]
    fn check(deliveries: &[(u64, bool)]) {
        let mut opener = Opener::new(key(7));
        for (number, is_accepted) in deliveries {
            let content = opened(&mut opener, sealed(*number, b"hello"));
            assert_eq!(content, is_accepted.then(|| b"hello".to_vec()), "packet {number}");
        }
    }

    #[test]
    fn each_packet_is_accepted_once_in_any_order() {
        check(&[(0, true), (0, false), (70, true), (3, true), (3, false), (70, false), (69, true)]);
    }

    #[test]
    fn packets_behind_the_window_are_rejected() {
        let top = 64 * (WINDOW_BLOCKS + 5);
        check(&[(5, true), (top, true), (5, false), (64 * 6 - 1, false), (64 * 6, true)]);
    }

    #[test]
    fn reused_window_block_starts_empty() {
        let window = 64 * WINDOW_BLOCKS;
        check(&[(1, true), (window + 2, true), (window + 1, true), (9 * window + 3, true)]);
        check(&[(65, true), (9 * window + 200, true), (9 * window + 65, true)]);
    }

    #[test]
    fn packets_may_be_reordered_across_a_key_change() {
        let first = PACKETS_PER_EPOCH;
        check(&[(first, true), (first - 1, true), (first + 1, true), (first - 1, false)]);
        check(&[((EPOCHS_AHEAD_MAX + 1) * first, false), (EPOCHS_AHEAD_MAX * first, true)]);
    }

    #[test]
    fn keys_of_earlier_epochs_are_gone() {
        check(&[(PACKETS_PER_EPOCH, true), (2 * PACKETS_PER_EPOCH, true), (5, false)]);
        let mut sealer = Sealer::new(key(7));
        sealer.seal(&[b"first"], &mut Vec::new());
        sealer.rekey();
        sealer.seal(&[b"second"], &mut Vec::new());
        assert_eq!(
            opened(&mut Opener::new(SessionKey { ..sealer.key.key }), sealed(0, b"first")),
            None
        );
    }

    #[test]
    fn chacha20_packets_only_open_with_chacha20() {
        let chacha = || SessionKey { cipher: Cipher::ChaCha20Poly1305, ..key(7) };
        let mut packet = Vec::new();
        Sealer::new(chacha()).seal(&[b"hello"], &mut packet);
        assert_eq!(opened(&mut Opener::new(key(7)), packet.clone()), None);
        assert_eq!(opened(&mut Opener::new(chacha()), packet), Some(b"hello".to_vec()));
    }

    #[test]
    fn sender_never_reuses_a_packet_number() {
        let (mut sealer, mut packets) = (Sealer::new(key(7)), Vec::new());
        (0..3).for_each(|_| sealer.seal(&[b"same"], &mut packets));
        let numbers: Vec<_> = packets.chunks(4 + OVERHEAD).map(packet_number).collect();
        assert_eq!(numbers, [Some(0), Some(1), Some(2)]);
    }

    #[test]
    fn forged_packets_are_rejected_without_changing_state() {
        let (packet, mut opener) = (sealed(9, b"hello"), Opener::new(key(7)));
        assert!(!packet.windows(5).any(|part| part == b"hello"));
        assert_eq!(opened(&mut Opener::new(key(8)), packet.clone()), None);
        for at in 0..packet.len() {
            assert_eq!(opened(&mut opener, packet[..at].to_vec()), None, "only {at} bytes");
        }
        // The bytes before the number only select the key.
        for at in HEADER_LEN - 7..packet.len() {
            let mut changed = packet.clone();
            changed[at] ^= 0x80;
            assert_eq!(opened(&mut opener, changed), None, "byte {at} was changed");
        }
        assert_eq!(opened(&mut opener, packet), Some(b"hello".to_vec()));
    }
}
