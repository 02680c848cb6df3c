//! The databases in the plan of `volume protect`.

use super::{mounts_postgres, services};
use muster_api::{DatabaseState, DatabaseSync, ProtectionPlan};
use muster_logic::view::ClusterView;
use muster_logic::volumes::protection::{DataSet, Survey};
use muster_logic::volumes::standby::health::running_apps;

/// Adds the state of the databases to a plan.
pub(crate) fn add_databases(view: &ClusterView<'_>, survey: &Survey, plan: &mut ProtectionPlan) {
    for found in running_apps(view).map(|app| services(view, app)) {
        plan.databases.extend(found.databases);
        plan.unchecked.extend(found.unchecked);
    }
    if plan.sync {
        plan.databases.extend(survey.sets.iter().flat_map(|set| left_out(view, set)));
    }
}

/// Returns the databases of a set that the cluster's `sync` does not reach. No host looks into those.
fn left_out(view: &ClusterView<'_>, set: &DataSet) -> Vec<DatabaseSync> {
    let reason = match (&set.blocker, set.rules) {
        (Some(blocker), _) => format!("its data gets no copy, because {blocker}"),
        (None, Some(rules)) if !rules.sync => "its `x-standby` has no `sync: true`".to_owned(),
        (None, Some(_)) if set.is_active => return Vec::new(),
        (None, _) => "its data is excluded from standby copies".to_owned(),
    };
    let members = set.members.iter().filter_map(|it| Some((it, view.state.winner(&it.app)?)));
    let services = members.flat_map(|(share, revision)| {
        let is_postgres = |name: &&_| revision.deployments.get(*name).is_some_and(mounts_postgres);
        share.services.iter().filter(is_postgres).map(|service| (&share.app, service))
    });
    let declined = services.map(|(app, service)| DatabaseSync {
        app: app.clone(),
        service: service.clone(),
        host: set.host.as_ref().map(|host| view.host_name(host)).unwrap_or_default(),
        standby: None,
        state: DatabaseState::Declined,
        reason: Some(reason.clone()),
    });
    declined.collect()
}
