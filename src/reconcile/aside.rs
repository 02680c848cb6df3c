//! Data that muster has set aside instead of deleting it: its name, and when it expires.
//!
//! Such a volume describes itself, with the time in its name and the reason in a label. So it needs no state.

use std::time::Duration;

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

use muster_model::WallSeconds;

/// The app in the labels of set-aside volumes. No app can have this name.
pub const APP: &str = "muster.former";
/// How long data is kept.
pub const RETENTION_PERIOD: Duration = Duration::from_secs(7 * 24 * 3600);
/// How long an incomplete snapshot is kept for the next attempt.
const PARTIAL_RETENTION_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// Number of snapshots that are kept of each volume.
pub const SNAPSHOTS_MAX: usize = 3;
/// Separates the name of the original from the time.
const INFIX: &str = ".old-";
/// Format of the time, in UTC.
const TIME_FORMAT: &str = "%Y%m%d-%H%M%S";
/// An earlier time comes from a clock that was not set yet, and says nothing about the age.
const PLAUSIBLE_TIME_MIN: WallSeconds = WallSeconds(1_700_000_000);

/// Why data was set aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// A standby copy has taken over. The data has the writes that the copy missed.
    Superseded,
    /// Another copy has taken the volume's place at a user's request.
    Replaced,
    /// The volume was left behind by a move to another host.
    Moved,
    /// A backup was restored over the volume.
    Restored,
    /// The volume is a standby copy, and the host of the original is lost.
    HostLost,
    /// The volume is a standby copy, and the original belongs to an app that is down and is no longer copied.
    AppDown,
    /// The volume is a standby copy, and the original has since lost most of its files or started over.
    Emptied,
    /// The volume is the start of a move from a host that was then removed.
    Incomplete,
    /// The volume is anonymous, and its replica was removed or has left the host.
    ReplicaLeft,
    /// The volume is a snapshot from before an update.
    Snapshot,
    /// The volume is the start of a snapshot.
    PartialSnapshot,
    /// The host learned of `down -v` too late to act on it.
    Removed,
}

impl Reason {
    const ALL: [Self; 12] = [
        Self::Emptied,
        Self::Snapshot,
        Self::PartialSnapshot,
        Self::AppDown,
        Self::Moved,
        Self::Superseded,
        Self::Replaced,
        Self::Restored,
        Self::HostLost,
        Self::Incomplete,
        Self::ReplicaLeft,
        Self::Removed,
    ];

    /// Returns the key in the labels of the volume. No Compose file can have it.
    pub fn key(self) -> &'static str {
        match self {
            Self::Superseded => "muster:former",
            Self::Replaced => "muster:replaced",
            Self::Moved => "muster:moved",
            Self::Restored => "muster:restored",
            Self::HostLost => "muster:host-lost",
            Self::AppDown => "muster:app-down",
            Self::Emptied => "muster:emptied",
            Self::Incomplete => "muster:incomplete",
            Self::ReplicaLeft => "muster:replica-left",
            Self::Snapshot => "muster:snapshot",
            Self::PartialSnapshot => "muster:partial-snapshot",
            Self::Removed => "muster:removed",
        }
    }

    /// Describes the data for users.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Superseded => "old data, replaced by a standby copy",
            Self::Replaced => "old data, replaced by another copy",
            Self::Moved => "old copy from before a move",
            Self::Restored => "old data, replaced by a restore",
            Self::HostLost => "standby copy from a lost host",
            Self::AppDown => "last standby copy for an app that is down",
            Self::Emptied => "standby copy from before its data was lost",
            Self::Incomplete => "incomplete copy from a lost host",
            Self::ReplicaLeft => "data of a replica that left this host",
            Self::Snapshot => "snapshot from before an update",
            Self::PartialSnapshot => "incomplete snapshot",
            Self::Removed => "data of an app that was removed while this host was away",
        }
    }

    /// Returns true if this may be the newest remaining copy.
    fn may_be_newest(self) -> bool {
        match self {
            Self::Moved
            | Self::Superseded
            | Self::HostLost
            | Self::AppDown
            | Self::Emptied
            | Self::Incomplete => true,
            Self::Replaced
            | Self::Restored
            | Self::ReplicaLeft
            | Self::Snapshot
            | Self::PartialSnapshot
            | Self::Removed => false,
        }
    }
}

/// A volume with data that was set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAsideVolume {
    /// Docker name of the volume that had the data.
    pub original: String,
    /// Why the volume was set aside.
    pub reason: Reason,
    /// When the volume was set aside.
    pub at: WallSeconds,
}

impl SetAsideVolume {
    /// Recognises a set-aside volume by its labels. Returns `None` for all other volumes, whatever their name.
    pub fn of(name: &str, app: &str, key: &str) -> Option<Self> {
        let reason = Reason::ALL.into_iter().find(|reason| app == APP && reason.key() == key)?;
        let (original, at) = split(name)?;
        Some(Self { original: original.to_owned(), reason, at })
    }

    /// Returns the volume's Docker name.
    pub fn name(&self) -> String {
        let at = i64::try_from(self.at.0).ok().and_then(|at| Timestamp::from_second(at).ok());
        format!("{}{INFIX}{}", self.original, at.unwrap_or_default().strftime(TIME_FORMAT))
    }

    /// Returns when the volume is deleted, or `None` if only a user removes it.
    pub fn expires(&self) -> Option<WallSeconds> {
        let expires = !matches!(self.reason, Reason::Superseded | Reason::Moved)
            && self.at >= PLAUSIBLE_TIME_MIN;
        let is_partial = self.reason == Reason::PartialSnapshot;
        let retention = if is_partial { PARTIAL_RETENTION_PERIOD } else { RETENTION_PERIOD };
        expires.then(|| WallSeconds(self.at.0.saturating_add(retention.as_secs())))
    }
}

/// Returns the original and the time in a name such as `shop_data.old-20260621-143000`.
pub fn split(name: &str) -> Option<(&str, WallSeconds)> {
    let (original, time) = name.rsplit_once(INFIX)?;
    let at = DateTime::strptime(TIME_FORMAT, time).ok()?.to_zoned_datetime(TimeZone::UTC).ok()?;
    Some((original, WallSeconds(u64::try_from(at.timestamp().as_second()).ok()?)))
}

/// Returns the volumes to delete now: expired volumes and surplus snapshots, or else the oldest volume if the disk is
/// full.
pub fn due(all: &[SetAsideVolume], now: WallSeconds, is_disk_full: bool) -> Vec<&SetAsideVolume> {
    let snapshots = || all.iter().filter(|volume| volume.reason == Reason::Snapshot);
    let is_surplus = |volume: &SetAsideVolume| {
        let newer = snapshots().filter(|one| one.original == volume.original && one.at > volume.at);
        volume.reason == Reason::Snapshot && newer.count() >= SNAPSHOTS_MAX
    };
    let expired = all
        .iter()
        .filter(|volume| volume.expires().is_some_and(|at| at <= now) || is_surplus(volume));
    let expired: Vec<&SetAsideVolume> = expired.collect();
    if !expired.is_empty() || !is_disk_full {
        return expired;
    }
    let dispensable = all.iter().filter(|volume| !volume.reason.may_be_newest());
    dispensable.min_by_key(|volume| volume.at).into_iter().collect()
}
