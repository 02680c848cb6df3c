//! A ring buffer with one measurement per time slot, in two bytes each. Does not read the clock.

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

/// Code of a slot without a measurement.
const GAP: u16 = 0;
/// Code of zero. Higher codes are logarithms.
const ZERO: u16 = 1;
/// Codes per factor of two. The error of a value is then below 0.04 %.
const CODES_PER_DOUBLING: f64 = 1024.0;
/// Binary logarithm of the smallest value above zero. The largest is 2^48, or 256 TiB.
const LOGARITHM_MIN: f64 = -16.0;

/// The last `N` slots, up to the one that was set last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredRing", try_from = "StoredRing")]
pub(super) struct Ring<const N: usize> {
    newest: u64,
    codes: [u16; N],
}

impl<const N: usize> Default for Ring<N> {
    fn default() -> Self {
        Self { newest: 0, codes: [GAP; N] }
    }
}

impl<const N: usize> Ring<N> {
    /// Sets a slot and makes it the newest. Skipped slots become gaps, and so do later ones if the clock was set back.
    pub(super) fn set(&mut self, slot: u64, value: f64) {
        let passed = slot.min(self.newest)..=slot.max(self.newest);
        for passed in passed.skip(1).take(N) {
            self.codes[Self::index(passed)] = GAP;
        }
        self.newest = slot;
        self.codes[Self::index(slot)] = encode(value);
    }

    /// Returns the value of a slot, or `None` for a gap.
    pub(super) fn get(&self, slot: u64) -> Option<f64> {
        self.newest.checked_sub(slot).filter(|age| *age < N as u64)?;
        decode(self.codes[Self::index(slot)])
    }

    /// Returns the slot that was set last.
    pub(super) fn newest(&self) -> u64 {
        self.newest
    }

    fn index(slot: u64) -> usize {
        (slot % N as u64) as usize
    }
}

fn encode(value: f64) -> u16 {
    // The conversion saturates, and turns the logarithm of zero into 0.
    (((value.log2() - LOGARITHM_MIN) * CODES_PER_DOUBLING).round() as u16).max(ZERO)
}

fn decode(code: u16) -> Option<f64> {
    match code {
        GAP => None,
        ZERO => Some(0.0),
        _ => Some((f64::from(code) / CODES_PER_DOUBLING + LOGARITHM_MIN).exp2()),
    }
}

/// Rounds to three significant digits, which hides the error of the encoding and keeps JSON short.
pub(super) fn rounded(value: f64) -> f64 {
    if !value.is_normal() {
        return 0.0;
    }
    // Negative powers of ten are not exact, so only positive ones are used.
    let exponent = value.abs().log10().floor() as i32 - 2;
    let power = 10_f64.powi(exponent.abs());
    if exponent < 0 { (value * power).round() / power } else { (value / power).round() * power }
}

/// A ring on disk: the newest slot, and the little-endian codes in Base64.
#[derive(Serialize, Deserialize)]
struct StoredRing(u64, String);

impl<const N: usize> From<Ring<N>> for StoredRing {
    fn from(Ring { newest, codes }: Ring<N>) -> Self {
        Self(newest, BASE64.encode(codes.map(u16::to_le_bytes).as_flattened()))
    }
}

impl<const N: usize> TryFrom<StoredRing> for Ring<N> {
    type Error = String;

    fn try_from(StoredRing(newest, text): StoredRing) -> Result<Self, String> {
        let bytes = BASE64.decode(text.as_bytes()).map_err(|error| error.to_string())?;
        let (pairs, _) = bytes.as_chunks::<2>();
        let pairs = <[[u8; 2]; N]>::try_from(pairs).map_err(|_| format!("expected {N} values"))?;
        Ok(Self { newest, codes: pairs.map(u16::from_le_bytes) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Sets each slot to its own number, and checks which of the slots up to 20 are then known.
    #[track_caller]
    fn check(set: &[u64], known: &[u64]) {
        let mut ring = Ring::<4>::default();
        for slot in set {
            ring.set(*slot, *slot as f64);
        }
        let found = (0..20).filter_map(|slot| Some((slot, rounded(ring.get(slot)?))));
        let expected: Vec<_> = known.iter().map(|slot| (*slot, *slot as f64)).collect();
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn old_and_skipped_slots_are_gaps() {
        check(&[], &[]);
        check(&[5, 6, 7, 8, 9, 10], &[7, 8, 9, 10]);
        check(&[5, 6, 7, 8, 11], &[8, 11]);
        check(&[5, 6, 7, 8, 19], &[19]);
        check(&[5, u64::MAX], &[]);
    }

    #[test]
    fn clock_rollback_drops_future_slots() {
        check(&[5, 6, 7, 8, 6], &[5, 6]);
        check(&[15, 16, 17, 18, 3, 4], &[3, 4]);
    }

    #[test]
    fn values_keep_three_digits() {
        let fractions = [0.000_123, 0.25, 1.5, 64e6, 1.23e9, 9.99e12];
        for value in (0..1000).map(f64::from).chain(fractions) {
            assert_eq!(decode(encode(value)).map(rounded), Some(value));
        }
        for nothing in [-1.0, 1e-9, f64::NAN] {
            assert_eq!(decode(encode(nothing)), Some(0.0));
        }
    }
}
