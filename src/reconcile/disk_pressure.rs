//! Determines whether the disk with Docker's images is full, from measurements and failed operations. Does not measure.

pub use crate::deprecated::room::*;

/// Free space below which a disk counts as full, in bytes. For a small disk, 5 % of its size.
const FREE_BYTES_MIN: u64 = 1 << 30;

/// Space on a disk in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Available to unprivileged users.
    pub free: u64,
    /// Total size.
    pub size: u64,
}

impl Space {
    /// Returns the free bytes below which it counts as full.
    pub fn low_watermark(self) -> u64 {
        FREE_BYTES_MIN.min(self.size / 20)
    }
}

/// Keeps the last state, so that a disk at the limit does not alternate between full and not full.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskPressure {
    full: bool,
    /// Free space when an operation last failed for lack of space.
    refused: Option<u64>,
}

impl DiskPressure {
    /// Processes a measurement. Returns whether the disk is full.
    pub fn measured(&mut self, space: Space) -> bool {
        let scarce = space.low_watermark();
        if self.refused.is_some_and(|free| space.free >= free.saturating_add(scarce)) {
            self.refused = None;
        }
        let enough = if self.full { scarce.saturating_mul(2) } else { scarce };
        self.full = self.refused.is_some() || space.free < enough;
        self.full
    }

    /// Records a failed operation: the disk counts as full until there is more free space than now.
    pub fn refused(&mut self, space: Space) -> bool {
        self.refused = Some(space.free);
        self.measured(space)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    fn of_100_gib(free: u64) -> Space {
        Space { free, size: 100 * GIB }
    }

    #[test]
    fn row_21_disk_is_full_below_1_gib_and_recovers_at_2_gib() {
        let mut pressure = DiskPressure::default();
        assert!(!pressure.measured(of_100_gib(GIB)));
        assert!(pressure.measured(of_100_gib(GIB - 1)));
        assert!(pressure.measured(of_100_gib(2 * GIB - 1)));
        assert!(!pressure.measured(of_100_gib(2 * GIB)));
        assert!(!pressure.measured(of_100_gib(GIB)));
    }

    #[test]
    fn row_21_small_disk_is_full_below_5_percent() {
        let of_2_gib = |free| Space { free, size: 2 * GIB };
        let mut pressure = DiskPressure::default();
        assert!(!pressure.measured(of_2_gib(GIB / 10)));
        assert!(pressure.measured(of_2_gib(GIB / 10 - 10)));
    }

    #[test]
    fn row_21_failed_write_marks_the_disk_full_until_space_grows() {
        let mut pressure = DiskPressure::default();
        assert!(pressure.refused(of_100_gib(30 * GIB)), "an image of 40 GiB");
        assert!(pressure.measured(of_100_gib(30 * GIB)));
        assert!(pressure.measured(of_100_gib(31 * GIB - 1)));
        assert!(!pressure.measured(of_100_gib(31 * GIB)));
    }
}
