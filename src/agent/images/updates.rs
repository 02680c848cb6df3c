//! Newer images: asks registries, and stores their answers and the cluster's policy. [`task`] rolls images out, and
//! [`muster_updates`] makes all decisions.

pub(crate) mod task;

use std::collections::BTreeSet;

use super::logins;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{ApiError, ImagePolicy, OutdatedImages, Principal};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::AppName;
use muster_updates::checks::{self, Trigger};
use muster_updates::registry::Client;
use muster_updates::{report, services, settings, store};

impl Cluster {
    pub(crate) async fn outdated_images(&self) -> Result<OutdatedImages, ApiError> {
        let now = self.core.now().wall;
        self.core.on_snapshot(move |core| report::outdated(&core.view(), now)).await
    }

    async fn registry_client(&self) -> Result<Client, ApiError> {
        let registries = self.engine.registries().await;
        let registries = registries.map_err(|error| ApiError::cluster(error.sentence()))?;
        Ok(Client::new(registries, self.core.query(|core| logins::all(core.state())).await?))
    }
}

impl Agent {
    /// Asks the registries that are due: for these apps on behalf of a user, or else by the schedule. Returns true if
    /// there were any.
    pub(crate) async fn check_registries(
        &self,
        cluster: &Cluster,
        apps: Option<BTreeSet<AppName>>,
    ) -> Result<bool, ApiError> {
        let _permit = cluster.image_checks.acquire().await;
        let now = cluster.core.now().wall;
        let due = move |core: &Core| {
            let state = core.state();
            if let Some(app) = apps.iter().flatten().find(|app| state.winner(app).is_none()) {
                return Err(ApiError::unknown_app(app));
            }
            let trigger = apps.as_ref().map_or(Trigger::Schedule, Trigger::User);
            Ok(checks::due(state, &services::all(state), trigger, now))
        };
        let queries = cluster.core.on_snapshot(due).await??;
        if queries.is_empty() {
            return Ok(false);
        }
        for (query, answer) in cluster.registry_client().await?.ask(queries).await {
            let check = query.record(answer, cluster.core.now().wall);
            let name = store::check_name(&check.repository);
            cluster.write_stored(name, Some(&check), |_| true).await?;
        }
        Ok(true)
    }

    pub(crate) async fn change_image_policy(
        &self,
        principal: &Principal,
        request: ImagePolicy,
    ) -> Result<ImagePolicy, ApiError> {
        let cluster = self.cluster()?;
        let change = move |core: &Core| {
            Ok::<_, ApiError>((
                store::policy(core.state()),
                settings::change(core.state(), &request)?,
            ))
        };
        let (before, policy) = cluster.core.query(change).await??;
        if policy == before {
            return Ok(policy);
        }
        let is_current = move |state: &State| store::policy(state) == before;
        let stored = cluster.write_stored(store::policy_name(), Some(&policy), is_current);
        let raced = || {
            ApiError::user("the policy has changed in the meantime").hint("run the command again")
        };
        let what = format!("image policy {}", policy.rules.level.unwrap_or_default().as_str());
        let result = stored.await.and_then(|it| it.changed.then_some(policy).ok_or_else(raced));
        self.audited(principal, what, result).await
    }
}
