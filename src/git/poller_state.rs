//! What this host keeps in memory about Git sources.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::{Notify, watch};

use muster_model::{AppName, WallSeconds};

/// Shared by requests and the polling task.
#[derive(Debug)]
pub struct PollerState {
    /// The `muster` program that applies checkouts.
    pub program: PathBuf,
    checks: watch::Sender<BTreeMap<AppName, WallSeconds>>,
    requests: Notify,
    n_plans: AtomicU64,
}

impl PollerState {
    /// Creates the state of an agent that has just started.
    pub fn new(program: PathBuf) -> Self {
        let checks = watch::channel(BTreeMap::new()).0;
        Self { program, checks, requests: Notify::new(), n_plans: AtomicU64::new(0) }
    }

    /// Returns when this host last checked the repository of each app.
    pub fn checks(&self) -> BTreeMap<AppName, WallSeconds> {
        self.checks.borrow().clone()
    }

    /// Notes the time of a check.
    pub fn record_check(&self, app: &AppName, at: WallSeconds) {
        self.checks.send_modify(|checks| _ = checks.insert(app.clone(), at));
    }

    /// Forgets the checks of other apps.
    pub fn retain_checks(&self, is_followed: impl Fn(&AppName) -> bool) {
        self.checks.send_modify(|checks| checks.retain(|app, _| is_followed(app)));
    }

    /// Makes the polling task look for requests now.
    pub fn wake(&self) {
        self.requests.notify_one();
    }

    /// Waits for [`Self::wake`].
    pub async fn woken(&self) {
        self.requests.notified().await;
    }

    /// Returns a folder name for a plan, which differs from all others and from the names of apps.
    pub fn plan_folder(&self) -> String {
        format!("plan.{}", self.n_plans.fetch_add(1, Ordering::Relaxed))
    }
}
