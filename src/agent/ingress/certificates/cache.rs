//! What this host keeps in memory: the routes of all apps, the certificates that it has signed itself, renewal windows,
//! and the challenges that its ingress answers.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::{Semaphore, watch};

use crate::ingress::Ingress;
use muster_logic::ingress::certificates::Window;
use muster_model::{Certificate, Challenge, NetworkIntent, Sites};

/// Certificates in memory.
#[derive(Debug)]
pub(crate) struct CertificateCache {
    intents: watch::Receiver<Option<NetworkIntent>>,
    /// Signed by the cluster's CA, by host name.
    local: Mutex<BTreeMap<String, Certificate>>,
    windows: Mutex<BTreeMap<String, Window>>,
    /// By host name.
    challenges: Mutex<BTreeMap<String, Challenge>>,
    /// Allows one change of the challenges at a time, so that an older list never reaches the ingress last.
    challenge_lock: Semaphore,
}

impl CertificateCache {
    /// Follows the routes in the network configuration.
    pub(crate) fn new(intents: watch::Receiver<Option<NetworkIntent>>) -> Self {
        let (local, windows, challenges) = Default::default();
        Self { intents, local, windows, challenges, challenge_lock: Semaphore::new(1) }
    }

    /// Reads the routes of all apps. Returns `None` before they are known.
    pub(super) fn sites<T>(&self, f: impl FnOnce(&Sites) -> T) -> Option<T> {
        self.intents.borrow().as_ref().map(|intent| f(&intent.sites))
    }

    /// Returns the certificates that this host has signed.
    pub(super) fn local(&self) -> BTreeMap<String, Certificate> {
        lock(&self.local).clone()
    }

    pub(super) fn set_local(&self, all: BTreeMap<String, Certificate>) {
        *lock(&self.local) = all;
    }

    /// Returns when certificates should be renewed, by host name.
    pub(super) fn windows(&self) -> BTreeMap<String, Window> {
        lock(&self.windows).clone()
    }

    pub(super) fn set_window(&self, host: String, window: Window) {
        lock(&self.windows).insert(host, window);
    }

    /// Answers a challenge from now on, or no longer if it `is_over`. Returns once the ingress does.
    ///
    /// # Errors
    ///
    /// If the ingress does not respond.
    pub(crate) async fn set_challenge(
        &self,
        ingress: &Ingress,
        challenge: Challenge,
        is_over: bool,
    ) -> Result<(), String> {
        let _guard = self.challenge_lock.acquire().await.map_err(|error| error.to_string())?;
        let all = {
            let mut all = lock(&self.challenges);
            if !is_over {
                all.insert(challenge.host.clone(), challenge);
            } else if all.get(&challenge.host) == Some(&challenge) {
                all.remove(&challenge.host);
            }
            all.values().cloned().collect()
        };
        ingress.set_challenges(all).await
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
