//! Finds the apps whose predictions have got worse, for alerts.

use std::collections::{BTreeMap, BTreeSet};

use muster_api::{Impact, ImpactKind, Prediction};
use muster_model::AppName;

/// Remembers the replicas and data that were once predicted to survive the failure of their host.
#[derive(Debug, Default)]
pub struct Regressions {
    /// `None` before the first predictions.
    protected: Option<BTreeSet<(bool, String)>>,
}

/// Distinguishes a replica from its anonymous volumes.
fn key(impact: &Impact) -> (bool, String) {
    (impact.kind == ImpactKind::DataLoss, impact.subject.clone())
}

impl Regressions {
    /// Returns a message for each app that has lost its protection against a host failure. `is_reported` tells whether
    /// an alert for an app is open, which a new sender continues.
    pub fn observe(
        &mut self,
        predictions: &[Prediction],
        is_reported: impl Fn(&AppName) -> bool,
    ) -> BTreeMap<AppName, String> {
        let (mut protected, mut messages) = (BTreeSet::new(), BTreeMap::new());
        for Prediction { host, impacts, .. } in predictions {
            for impact in impacts {
                let Some(app) = &impact.app else { continue };
                let was_protected = self
                    .protected
                    .as_ref()
                    .map_or_else(|| is_reported(app), |before| before.contains(&key(impact)));
                protected.extend((was_protected || !impact.severe).then(|| key(impact)));
                if was_protected && impact.severe {
                    messages.entry(app.clone()).or_insert_with(|| format!("`{}` would no longer survive a failure of `{host}`; run `muster host whatif {host}`", impact.subject));
                }
            }
        }
        self.protected = Some(protected);
        messages
    }
}
