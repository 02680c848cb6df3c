//! Identity and state of the agent, with or without a cluster.

use crate::handle::{Agent, with_short_timeout};
use crate::hosts::setup;
use crate::rpc::client::live_members;
use muster_api::{ApiError, Status};
use muster_runtime::version::Version;

impl Agent {
    pub(crate) async fn local_status(&self) -> Result<Status, ApiError> {
        let info = with_short_timeout(self.engine.info()).await;
        let engine_version = info.and_then(Result::ok).map(|info| info.version).unwrap_or_default();
        let Version { version, commit } = Version::own();
        let Ok(cluster) = self.cluster() else {
            let was = self.cluster.borrow().as_ref().map(|c| c.identity.cluster().to_owned());
            return Ok(Status {
                version,
                commit,
                name: setup::host_name(),
                host: None,
                cluster: None,
                address: None,
                subnet: None,
                pool: None,
                overlay: None,
                engine_version,
                hosts_alive: 0,
                removed_from: was,
                missing_state: self.missing_state.borrow().clone(),
            });
        };
        let query =
            cluster.core.query(|core| (live_members(core).len() as u32, core.facts().address));
        let (hosts_alive, address) = query.await?;
        Ok(Status {
            version,
            commit,
            name: cluster.settings.name.clone(),
            host: Some(cluster.host.clone()),
            cluster: Some(cluster.identity.cluster().to_owned()),
            address: Some(address),
            subnet: Some(cluster.settings.subnet),
            pool: Some(cluster.settings.pool),
            overlay: Some(cluster.settings.overlay),
            engine_version,
            hosts_alive,
            removed_from: None,
            missing_state: None,
        })
    }
}
