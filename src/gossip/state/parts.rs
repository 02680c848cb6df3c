//! Divides the state by hashes of names, so that two hosts of a large cluster compare and send only the parts that
//! differ.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// Number of parts. With a thousand hosts, a part has 16 of them.
const PARTS: usize = 64;

/// Uses FNV-1a, which is cheap and the same on every host: each comparison of two hosts hashes all names.
fn part_of(name: &str) -> usize {
    let mix = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = name.bytes().fold(0xcbf2_9ce4_8422_2325, mix);
    ((hash ^ (hash >> 32)) % PARTS as u64) as usize
}

/// A set of parts. The empty set stands for all of them, since older agents know no parts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Parts(BTreeSet<usize>);

impl Parts {
    /// Returns true for the set of all parts.
    pub fn is_all(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the host or app with this name is in one of the parts.
    pub fn contain(&self, name: &str) -> bool {
        self.is_all() || self.0.contains(&part_of(name))
    }
}

/// A hash of each part. Older agents send none.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PartHashes(Vec<u32>);

impl PartHashes {
    /// Returns true if there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of hashes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Combines the hashes of hosts or apps, given with their names.
    pub fn of<'a>(all: impl Iterator<Item = (&'a str, u64)>) -> Self {
        let mut hashes = vec![0; PARTS];
        for (name, hash) in all {
            // The upper half is as good as the lower one.
            hashes[part_of(name)] ^= hash as u32;
        }
        Self(hashes)
    }

    /// Returns the parts that differ, or `None` if there are none.
    pub fn differing(&self, other: &Self) -> Option<Parts> {
        let differs = |part: &usize| self.0.get(*part) != other.0.get(*part);
        let parts: BTreeSet<usize> = (0..PARTS).filter(differs).collect();
        (!parts.is_empty()).then_some(Parts(parts))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differing_parts_are_compared() {
        let hashes = |versions: &[(&str, u64)]| PartHashes::of(versions.iter().copied());
        let all = hashes(&[("h1", 1), ("h2", 2), ("shop", 3)]);
        assert_eq!(all.differing(&hashes(&[("shop", 3), ("h2", 2), ("h1", 1)])), None);
        let parts = all.differing(&hashes(&[("h1", 1), ("h2", 9), ("shop", 3)])).unwrap();
        assert_eq!(["h1", "h2", "shop"].map(|name| parts.contain(name)), [false, true, false]);
        let everything = Parts::default();
        assert!(everything.is_all() && everything.contain("h1"));
    }
}
