//! Extracts the flush position from a receiver's status updates.
//!
//! The segment files are not a reliable source for it, because they may have been rolled back.

/// The start of a standby status update: a `CopyData` message of 38 bytes, of the kind `r`.
const STATUS_UPDATE: &[u8] = b"d\0\0\0\x26r";
/// Length of a status update through its flush position, which follows the write position.
const HEAD_MAX: usize = STATUS_UPDATE.len() + 16;

/// Incremental parser for one connection. Uses constant memory regardless of the input.
#[derive(Debug)]
pub struct Confirmations {
    /// The start of the current message.
    head: Vec<u8>,
    /// Bytes of the previous message still to skip.
    n_skipped: u64,
    flushed: u64,
}

impl Default for Confirmations {
    fn default() -> Self {
        // The startup message has no type.
        Self { head: vec![0], n_skipped: 0, flushed: 0 }
    }
}

impl Confirmations {
    /// Takes the next bytes, and returns the highest position that has been confirmed as flushed.
    pub fn feed(&mut self, bytes: &[u8]) -> u64 {
        for byte in bytes {
            if self.n_skipped > 0 {
                self.n_skipped -= 1;
                continue;
            }
            self.head.push(*byte);
            let Some(length) = self.head.get(1..5).map(|length| 1 + big_endian(length)) else {
                continue;
            };
            let n_read = self.head.len() as u64;
            if n_read < length && self.head.len() < HEAD_MAX {
                continue;
            }
            if let Some(positions) = self.head.strip_prefix(STATUS_UPDATE) {
                self.flushed = self.flushed.max(big_endian(&positions[8..]));
            }
            self.n_skipped = length.saturating_sub(n_read);
            self.head.clear();
        }
        self.flushed
    }
}

fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
