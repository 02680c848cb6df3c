//! Limits the number of audit log entries for denied requests.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use muster_model::WallSeconds;

/// Maximum number of denied requests per client and minute in the log. Without it, a viewer could fill the log until
/// older lines are deleted.
const DENIALS_MAX: u32 = 10;

/// Number of recently recorded denials by client.
#[derive(Debug, Default)]
pub(crate) struct DenialLimiter(Mutex<(u64, BTreeMap<String, u32>)>);

impl DenialLimiter {
    /// Returns true if another denial may be recorded.
    pub(super) fn allow(&self, actor: &str, now: WallSeconds) -> bool {
        // No code that can panic runs under the lock.
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if state.0 != now.0 / 60 {
            *state = (now.0 / 60, BTreeMap::new());
        }
        let count = state.1.entry(actor.to_owned()).or_default();
        *count = count.saturating_add(1);
        *count <= DENIALS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn denials_are_rate_limited_per_principal() {
        let refusals = DenialLimiter::default();
        let noted = |actor: &str, at: u64| {
            let tries = (0..100).filter(|_| refusals.allow(actor, WallSeconds(at)));
            tries.count()
        };
        assert_eq!((noted("anna", 60), noted("ben", 61), noted("anna", 119)), (10, 10, 0));
        assert_eq!(noted("anna", 120), 10, "a new minute");
    }
}
