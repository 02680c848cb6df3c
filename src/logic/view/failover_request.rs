//! A pending `volume failover`, which the app's coordinator has yet to plan.

use muster_model::{HostId, Moment};

/// A user's request to continue from a standby copy.
#[derive(Debug, Clone)]
pub(crate) struct FailoverRequest {
    /// The host with the copy.
    pub(crate) host: HostId,
    /// The number of the volume's last takeover when the request arrived. The next takeover uses the request up.
    pub(crate) last_takeover: u64,
    pub(crate) expires: Moment,
}
