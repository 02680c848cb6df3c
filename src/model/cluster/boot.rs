//! What a host reports about reboots.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A machine's boot state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BootState {
    /// The kernel's boot id. `None` if the agent cannot reboot its machine: it is older, or systemd does not run it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Whether installed updates need a reboot.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reboot_required: bool,
    /// Whether the machine is shutting down.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shutting_down: bool,
}

impl BootState {
    /// Returns true if the agent has reported nothing.
    pub fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}
