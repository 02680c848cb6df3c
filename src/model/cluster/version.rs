//! The order of a host's records.

use serde::{Deserialize, Serialize};

/// Version of a record: the boot epoch, then a counter within it. Both only increase.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize,
)]
pub struct Version {
    /// Increases with each start of the agent, and is written to disk before the first record is sent.
    pub epoch: u64,
    /// Increases with each write.
    pub counter: u64,
}
