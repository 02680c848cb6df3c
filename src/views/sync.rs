//! The state of PostgreSQL services whose data has `sync`, for `volume ls`, `protect`, `ps`, `doctor` and alerts. Pure.

mod interruptions;
pub mod outcomes;
pub(crate) mod protection;
#[cfg(test)]
mod tests;

pub use self::interruptions::Interruptions;
use muster_api::{DatabaseState, DatabaseSync, Finding, Refusal};
use muster_logic::view::ClusterView;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::protection::change::host_without_sync;
use muster_logic::volumes::standby::groups;
use muster_logic::volumes::standby::health::running_apps;
use muster_logic::volumes::standby::sync::{SyncState, states};
use muster_model::{
    DataChoice, Deployment, Intent, Liveness, Phase, Plan, Revision, SealedRevision, ServiceName,
    database_name, is_within,
};

/// Where the official image keeps the data of all its versions.
const POSTGRES_HOME: &str = "/var/lib/postgresql";

/// What is known about the services of an app that write to data with `sync`.
#[derive(Debug, Default)]
struct Services {
    databases: Vec<DatabaseSync>,
    /// Services that their host is about to examine.
    unchecked: Vec<String>,
    /// Number of services that are not PostgreSQL.
    n_others: usize,
}

/// Returns the databases of all running apps.
pub fn databases(view: &ClusterView<'_>) -> Vec<DatabaseSync> {
    running_apps(view).flat_map(|app| services(view, app).databases).collect()
}

/// Returns the findings for `doctor`.
pub fn findings(view: &ClusterView<'_>) -> Vec<Finding> {
    let mut all = Vec::new();
    for app @ (revision, _) in running_apps(view) {
        let found = services(view, app);
        all.extend(active(revision, &found).map(|database| match database.is_in_sync() {
            true => Finding::ok("standby", database.to_string()),
            false => Finding::warning("standby", describe_reduced(database), database.remedy()),
        }));
        let remedy = "remove `sync`, or use an image that is built on `postgres`";
        all.extend(
            without_postgres(revision, &found).map(|it| Finding::warning("standby", it, remedy)),
        );
    }
    all
}

/// Rejects `sync` while any host has an older version, even one that is down: it could not read the revision.
pub fn refusal(view: &ClusterView<'_>, revision: &Revision) -> Option<Refusal> {
    let host = host_without_sync(view).filter(|_| asks_for_sync(revision))?;
    Some(Refusal {
        message: format!("`x-standby` has `sync`, but host `{host}` runs an older version"),
        hint: Some("upgrade muster on all hosts and try again".to_owned()),
        image: None,
    })
}

/// Returns the warnings for `ps`.
pub(crate) fn warnings(
    view: &ClusterView<'_>,
    revision: &SealedRevision,
    plan: Option<&Plan>,
) -> Vec<String> {
    let Some(plan) = plan.filter(|plan| revision.intent == Intent::Run && !plan.pins.is_empty())
    else {
        return Vec::new();
    };
    let found = services(view, (revision, plan));
    let reduced = active(revision, &found).filter(|database| !database.is_in_sync());
    reduced.map(describe_reduced).chain(without_postgres(revision, &found)).collect()
}

fn services(view: &ClusterView<'_>, (revision, plan): (&SealedRevision, &Plan)) -> Services {
    let mut found = Services::default();
    if !revision.data_specs().any(|(_, spec)| spec.standby.is_some_and(|rules| rules.sync)) {
        return found;
    }
    for group in groups(revision) {
        let Some(host) = group.host(&plan.pins) else { continue };
        let is_failing_over = awaits_takeover(view, group.name(), host).is_some();
        for (service, state) in states(view, (revision, &group), host) {
            let (state, standby, reason) = match state {
                SyncState::InSync(standby) => (DatabaseState::InSync, Some(standby), None),
                // The host's last report is out of date.
                SyncState::CatchingUp(_) | SyncState::Behind(_)
                    if view.liveness(host) == Liveness::Dead =>
                {
                    (DatabaseState::Behind, None, Some("the database's host is down".to_owned()))
                }
                SyncState::Behind(_) if is_failing_over => {
                    (DatabaseState::Behind, None, Some("its failover is not complete".to_owned()))
                }
                SyncState::CatchingUp(standby) => (DatabaseState::CatchingUp, Some(standby), None),
                SyncState::Behind(reason) => (DatabaseState::Behind, None, Some(reason)),
                SyncState::Declined(reason) => (DatabaseState::Declined, None, Some(reason)),
                SyncState::NotPostgres => {
                    found.n_others += 1;
                    continue;
                }
                // A database that never starts must not go unnoticed.
                SyncState::Unknown
                    if revision.deployment(&service).is_some_and(mounts_postgres) =>
                {
                    let reason = "its host has not found a running server yet".to_owned();
                    (DatabaseState::Behind, None, Some(reason))
                }
                SyncState::Unknown => {
                    let is_due = will_be_checked(view, (revision, plan), &service);
                    found.unchecked.extend(is_due.then(|| database_name(&revision.app, &service)));
                    continue;
                }
            };
            let (host, standby) = (view.host_name(host), standby.map(|it| view.host_name(&it)));
            let app = revision.app.clone();
            found.databases.push(DatabaseSync { app, service, host, standby, state, reason });
        }
    }
    found
}

/// Returns true if a service has a container that runs, or is about to.
fn will_be_checked(
    view: &ClusterView<'_>,
    (revision, plan): (&Revision, &Plan),
    service: &ServiceName,
) -> bool {
    let mut phases =
        plan.of_service(service).iter().map(|one| view.status(one).map(|status| status.phase));
    revision.hold(service).is_none()
        && phases
            .any(|phase| !matches!(phase, Some(Phase::Completed | Phase::Failed | Phase::Backoff)))
}

/// Returns true if a service writes to the folder of PostgreSQL's official image. Only its host knows what the service
/// runs.
fn mounts_postgres(deployment: &Deployment) -> bool {
    deployment.mounts().any(|mount| !mount.read_only && is_within(&mount.target, POSTGRES_HOME))
}

/// Returns the databases that no user has stopped.
fn active<'s>(
    revision: &'s Revision,
    found: &'s Services,
) -> impl Iterator<Item = &'s DatabaseSync> {
    found.databases.iter().filter(|database| revision.hold(&database.service).is_none())
}

fn describe_reduced(database: &DatabaseSync) -> String {
    format!("the protection is reduced, and a failover would lose recent commits: {database}")
}

fn without_postgres(revision: &Revision, found: &Services) -> Option<String> {
    let is_known = found.n_others > 0 && found.unchecked.is_empty();
    (is_known && found.databases.is_empty() && asks_for_sync(revision)).then(|| {
        format!(
            "app `{}` asks for `sync`, but no service with that data is PostgreSQL; it only has ordinary copies",
            revision.app
        )
    })
}

/// Returns true if the Compose file has `sync`. The cluster's settings do not count.
fn asks_for_sync(revision: &Revision) -> bool {
    let mut choices = revision.data.choices.values();
    revision.volumes.values().any(|spec| spec.standby.is_some_and(|rules| rules.sync))
        || choices.any(|choice| matches!(choice, DataChoice::Rules(rules) if rules.sync))
}
