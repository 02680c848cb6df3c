//! Encrypts the packets of one direction of a tunnel with AES-256-GCM, and rejects replayed ones. Pure.
//!
//! Each packet has a number, which is its nonce. The numbers are divided into epochs, each with its own key.

use std::ops::Range;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Prk};

use crate::paths::{HEADER_LEN, Session, data_header, packet_number};

/// Length of the authentication tag in bytes.
const TAG_LEN: usize = 16;
/// Bytes that encryption adds to a packet.
pub(super) const OVERHEAD: usize = HEADER_LEN + TAG_LEN;
/// Number of packets per key: the confidentiality limit of AES-GCM (RFC 9001, 6.6).
const PACKETS_PER_EPOCH: u64 = 1 << 23;
/// Size of the replay window in blocks of 64 packets. Tolerates reordering across `BLOCKS - 1` blocks.
const WINDOW_BLOCKS: u64 = 128;

/// The key of one epoch.
struct Key {
    epoch: u64,
    key: LessSafeKey,
}

impl Key {
    /// Derives the key for the packet with this number.
    fn derive(secret: &Prk, number: u64) -> Self {
        let epoch = number / PACKETS_PER_EPOCH;
        let info = [&epoch.to_be_bytes()[..]];
        let key = secret.expand(&info, &AES_256_GCM).expect("one key is within the limit of HKDF");
        Self { epoch, key: LessSafeKey::new(UnboundKey::from(key)) }
    }

    fn covers(&self, number: u64) -> bool {
        self.epoch == number / PACKETS_PER_EPOCH
    }
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - 8..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// The sending end.
pub(super) struct Sealer {
    session: Session,
    secret: Prk,
    key: Key,
    /// Number of the next packet. Its 56 bits in the header last for centuries.
    next: u64,
}

impl Sealer {
    /// Creates the sender. `secret` must never be reused, or nonces would repeat.
    pub(super) fn new(session: Session, secret: &[u8; 32]) -> Self {
        let secret = Prk::new_less_safe(HKDF_SHA256, secret);
        Self { session, key: Key::derive(&secret, 0), secret, next: 0 }
    }

    /// Appends the encrypted packet to `out`.
    pub(super) fn seal(&mut self, packet: &[u8], out: &mut Vec<u8>) {
        let number = self.next;
        self.next += 1;
        if !self.key.covers(number) {
            self.key = Key::derive(&self.secret, number);
        }
        out.extend_from_slice(&data_header(self.session, number));
        let start = out.len();
        out.extend_from_slice(packet);
        let text = &mut out[start..];
        let tag = self.key.key.seal_in_place_separate_tag(nonce(number), Aad::empty(), text);
        out.extend_from_slice(tag.expect("a packet is within the limit of AES-GCM").as_ref());
    }
}

/// The receiving end.
pub(super) struct Opener {
    secret: Prk,
    key: Key,
    seen: ReplayWindow,
}

impl Opener {
    pub(super) fn new(secret: &[u8; 32]) -> Self {
        let secret = Prk::new_less_safe(HKDF_SHA256, secret);
        Self { key: Key::derive(&secret, 0), secret, seen: ReplayWindow::new() }
    }

    /// Decrypts a packet in place and returns where its content is. Returns `None` if it is forged, replayed or too
    /// old.
    pub(super) fn open(&mut self, packet: &mut [u8]) -> Option<Range<usize>> {
        let number = packet_number(packet).filter(|number| self.seen.is_new(*number))?;
        let other = (!self.key.covers(number)).then(|| Key::derive(&self.secret, number));
        let key = &other.as_ref().unwrap_or(&self.key).key;
        let content =
            key.open_in_place(nonce(number), Aad::empty(), &mut packet[HEADER_LEN..]).ok()?;
        // Only an authentic packet may change the state.
        self.seen.insert(number);
        if let Some(newer) = other.filter(|other| other.epoch > self.key.epoch) {
            self.key = newer;
        }
        Some(HEADER_LEN..HEADER_LEN + content.len())
    }
}

/// The numbers of recent packets, as a ring of bitmaps (RFC 6479).
struct ReplayWindow {
    /// Block of the highest number so far.
    top: u64,
    blocks: [u64; WINDOW_BLOCKS as usize],
}

impl ReplayWindow {
    fn new() -> Self {
        Self { top: 0, blocks: [0; WINDOW_BLOCKS as usize] }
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

    const SECRET: [u8; 32] = [7; 32];

    fn sealed(number: u64, content: &[u8]) -> Vec<u8> {
        let mut sealer = Sealer { next: number, ..Sealer::new(Session(1), &SECRET) };
        let mut packet = Vec::new();
        sealer.seal(content, &mut packet);
        packet
    }

    fn opened(opener: &mut Opener, mut packet: Vec<u8>) -> Option<Vec<u8>> {
        opener.open(&mut packet).map(|content| packet[content].to_vec())
    }

    /// Delivers the packets with these numbers in order, and checks which are accepted.
    #[track_caller]
    fn check(deliveries: &[(u64, bool)]) {
        let mut opener = Opener::new(&SECRET);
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
        check(&[((1 << 56) - 1, true)]);
    }

    #[test]
    fn each_epoch_has_its_own_key() {
        let secret = Prk::new_less_safe(HKDF_SHA256, &SECRET);
        let opens = |key: Key| {
            let text = &mut sealed(PACKETS_PER_EPOCH, b"hello")[HEADER_LEN..];
            key.key.open_in_place(nonce(PACKETS_PER_EPOCH), Aad::empty(), text).is_ok()
        };
        assert!(opens(Key::derive(&secret, PACKETS_PER_EPOCH)));
        assert!(!opens(Key::derive(&secret, PACKETS_PER_EPOCH - 1)));
    }

    #[test]
    fn sender_never_reuses_a_packet_number() {
        let (mut sealer, mut packets) = (Sealer::new(Session(1), &SECRET), Vec::new());
        (0..3).for_each(|_| sealer.seal(b"same", &mut packets));
        let numbers: Vec<_> = packets.chunks(4 + OVERHEAD).map(packet_number).collect();
        assert_eq!(numbers, [Some(0), Some(1), Some(2)]);
    }

    #[test]
    fn forged_packets_are_rejected_without_changing_state() {
        let (packet, mut opener) = (sealed(9, b"hello"), Opener::new(&SECRET));
        assert!(!packet.windows(5).any(|part| part == b"hello"));
        assert_eq!(opened(&mut Opener::new(&[8; 32]), packet.clone()), None);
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
