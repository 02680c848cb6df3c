//! One round of a host's work on its standby copies. The caller schedules updates and verifications, because they
//! can be slow.

use std::collections::BTreeMap;

use crate::host::Host;
use crate::{copies, fallback, retire, takeover};
use muster_logic::core::Core;
use muster_logic::volumes::standby::damage::copies_to_verify;
use muster_logic::volumes::standby::work::{Work, work};
use muster_model::{Failure, StandbyCopy, WallSeconds};

/// What a host has to do, as of one moment.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Round {
    /// What the plans require.
    pub work: Work,
    /// The names of the copies to verify.
    pub to_verify: Vec<String>,
    /// The published records of the copies, by name.
    pub records: BTreeMap<String, StandbyCopy>,
    has_fallbacks: bool,
}

impl Round {
    /// Reads the pending work.
    pub fn read(core: &Core, now: WallSeconds) -> Self {
        let (view, own) = (core.view(), core.state().standbys_of(core.me()));
        Self {
            work: work(&view, now),
            to_verify: copies_to_verify(&view),
            records: copies::records(core),
            has_fallbacks: own.is_some_and(|own| !own.fallbacks.is_empty()),
        }
    }

    /// Returns true if [`Self::clean_up`] has anything to do.
    pub fn needs_cleanup(&self) -> bool {
        let Work { orders: _, unneeded, orphaned, former, takeovers } = &self.work;
        self.has_fallbacks || unneeded.len() + orphaned.len() + former.len() + takeovers.len() > 0
    }

    /// Completes takeovers, and retires the copies and volumes that no longer count. Skips the copies for which `is_idle`
    /// is false. Failures are only logged, because the next round tries again.
    pub async fn clean_up(&self, host: &impl Host, is_idle: impl Fn(&str) -> bool + Sync) {
        let Work { orders: _, unneeded, orphaned, former, takeovers } = &self.work;
        if self.has_fallbacks {
            log(fallback::withdraw_emptied(host).await);
        }
        for (app, promotion) in takeovers {
            if !is_idle(&promotion.copy) {
                continue;
            }
            if let Err(failure) = takeover::complete(host, app, promotion).await {
                tracing::warn!(%app, reason = failure.reason, "cannot complete a failover yet");
            }
            host.observe().await;
        }
        for name in orphaned {
            if is_idle(name) {
                log(retire::orphaned_copy(host, name).await);
            }
        }
        for name in unneeded {
            if is_idle(name) {
                log(retire::unneeded_copy(host, name).await);
            }
        }
        for volume in former {
            log(retire::former_volume(host, volume.clone()).await);
        }
    }
}

/// Logs a failure that the next round retries.
pub fn log(result: Result<(), Failure>) {
    if let Err(Failure { reason, .. }) = result {
        tracing::info!(reason, "cannot clean up standby copies yet");
    }
}
