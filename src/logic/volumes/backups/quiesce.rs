//! How far services are kept from writing during a backup.

/// What happens to the writers of a volume while it is copied.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Quiesce {
    Nothing,
    Pause,
    Stop,
}

impl Quiesce {
    /// Reads `x-backup.stop`.
    pub(super) fn of(stop: Option<bool>, by_default: Self) -> Self {
        stop.map_or(by_default, |stop| if stop { Self::Stop } else { Self::Nothing })
    }
}
