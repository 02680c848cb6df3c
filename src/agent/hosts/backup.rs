//! Creates backups of the cluster's state and keys, and restores a cluster from a backup.
//! [`muster_logic::state::backup`] decides what a restored cluster contains and how it treats old hosts. Never writes a
//! backup to disk.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use super::setup::{self, InitialState};
use crate::access::audit::AuditChange;
use crate::cluster::{Cluster, Settings};
use crate::handle::Agent;
use muster_api::{ApiError, Backups, RestoreRequest, Status};
use muster_logic::Delta;
use muster_logic::state::backup::{Contents, UnknownHost, saved};
use muster_model::addresses::subnet_for;
use muster_model::{BACKUP_FORMAT, Backup, RecordBody};
use muster_runtime::telemetry::chain;
use muster_swarm::{Actor, Identity, SavedKeys, WallClock};

#[async_trait]
impl Backups for Agent {
    async fn backup(&self) -> Result<Backup, ApiError> {
        let cluster = self.cluster()?;
        let result = backup(&cluster).await;
        self.audit_change(&Actor::local(), AuditChange::of("cluster backup".to_owned()), &result)
            .await;
        result
    }

    async fn restore(&self, request: RestoreRequest) -> Result<Status, ApiError> {
        self.enter_cluster("cluster restore", restore(self, request), Duration::ZERO).await
    }
}

async fn backup(cluster: &Cluster) -> Result<Backup, ApiError> {
    let Delta { records, revisions } = cluster.core.query(|core| saved(core.state())).await?;
    let identity = cluster.transport.identity();
    Ok(Backup {
        format: BACKUP_FORMAT,
        made: cluster.core.now().wall,
        muster: env!("CARGO_PKG_VERSION").to_owned(),
        host: cluster.settings.name.clone(),
        cluster: identity.cluster().to_owned(),
        pool: cluster.settings.pool,
        overlay: cluster.settings.overlay,
        authority: RecordBody::of(&identity.saved_keys()),
        records,
        revisions,
    })
}

/// Restores the cluster from a backup, unless one of its hosts is still running.
async fn restore(agent: &Agent, request: RestoreRequest) -> Result<Arc<Cluster>, ApiError> {
    let RestoreRequest { name, advertise, labels, without, backup } = request;
    let name = setup::validate_name(name)?;
    setup::preflight(backup.pool, backup.overlay)?;
    let broken = || ApiError::user("the backup contains invalid keys").hint("use another backup");
    let keys: SavedKeys = backup.authority.read().ok_or_else(broken)?;
    let identity = Identity::restored(&keys, WallClock::system().now()).map_err(|_| broken())?;
    let contents = Contents::of(&backup);
    let founding = contents.found(identity.host(), &without).map_err(unknown_host)?;
    let living = muster_swarm::reachable_members(&identity, &founding.members).await;
    let living = living.map_err(|error| ApiError::cluster(chain(&error)))?;
    if let Some((_, host)) = contents.hosts().iter().find(|(id, _)| living.contains(id)) {
        let message = format!(
            "cluster `{}` is still running: host `{}` responds at {}",
            backup.cluster, host.name, host.address
        );
        return Err(ApiError::user(message).hint(
            "to add this host to it, run `muster access token create` there; to restore an app, run \
             `muster cluster restore FILE --app NAME` there; to replace the cluster, first stop \
             muster on its hosts",
        ));
    }
    let pool = backup.pool;
    let subnet = subnet_for(pool, identity.host(), &founding.subnets).ok_or_else(|| {
        ApiError::user(format!("the pool {pool} is exhausted: every subnet is assigned to a host"))
            .hint("leave out a host that is gone for good with `--without HOST`")
    })?;
    let advertised = advertise.iter().map(ToString::to_string).collect();
    let advertise = advertise.unwrap_or_else(|| setup::local_address(agent));
    let labels = if labels.is_empty() { contents.labels(&name) } else { labels };
    let (overlay, members) = (backup.overlay, founding.members);
    let former_subnets = Vec::new();
    let settings = Settings {
        name,
        advertise,
        advertised,
        pool,
        subnet,
        former_subnets,
        overlay,
        labels,
        members,
    };
    let known = InitialState { records: founding.records, revisions: backup.revisions };
    setup::become_member(agent, identity, settings, known).await
}

fn unknown_host(error: UnknownHost) -> ApiError {
    let known = error.known.join("`, `");
    ApiError::user(error.to_string()).hint(format!("known hosts: `{known}`"))
}
