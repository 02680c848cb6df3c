//! The host that a service prefers (`x-preferred-host`).

use serde::{Deserialize, Serialize};

use crate::HostId;

/// Where a service and its new data are placed if possible, and when its data returns there after a failover.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PreferredHost {
    /// Name or id of the host.
    pub name: String,
    /// For how long the host has to be healthy before data returns.
    pub after_seconds: u64,
    /// The [`UpdateWindow`](crate::UpdateWindow) in which data may return; `None` means at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub window: Option<String>,
}

impl PreferredHost {
    /// Returns the host, if exactly one of these ids and names fits. Ignores case, as constraints do.
    pub fn find<'h>(
        &self,
        hosts: impl Iterator<Item = (&'h HostId, &'h str)>,
    ) -> Option<&'h HostId> {
        let mut found = hosts
            .filter(|(id, name)| id.as_str() == self.name || name.eq_ignore_ascii_case(&self.name));
        found.next().filter(|_| found.next().is_none()).map(|(id, _)| id)
    }
}
