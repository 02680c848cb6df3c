//! The part of `volume protect` that concerns `--sync`.

use super::{mounts_postgres, outdated_host, services};
use crate::standby_health::running_apps;
use muster_api::{ApiError, DatabaseState, DatabaseSync, ProtectSync, ProtectionPlan};
use muster_logic::view::ClusterView;
use muster_logic::volumes::protection::{DataSet, Survey};
use muster_logic::volumes::standby::{MEMBERS_MAX, MEMBERS_MIN};
use muster_logic::volumes::witness::{ID_LABEL, label};
use muster_model::StandbyRules;

/// Checks the rules that result from a request.
pub(crate) fn check(
    view: &ClusterView<'_>,
    request: &ProtectSync,
    rules: StandbyRules,
) -> Result<(), ApiError> {
    if rules.sync && !rules.auto && rules.copies > 0 {
        return Err(ApiError::user("`--sync` needs automatic failover")
            .hint("leave out `--failover manual`, or use it with `--no-sync`"));
    }
    if request.sync != Some(true) {
        return Ok(());
    }
    if rules.copies == 0 {
        return Err(ApiError::user("`--sync` needs a standby copy").hint("ask for at least one"));
    }
    if let Some(host) = outdated_host(view) {
        return Err(crate::too_old(host));
    }
    let assumed = request.witness.filter(|_| request.change.dry_run);
    let has_witness = assumed.unwrap_or_else(|| label(view.state, ID_LABEL).is_some());
    let (cluster, hint) = match view.hosts.len() {
        2 if has_witness => return Ok(()),
        MEMBERS_MIN..=MEMBERS_MAX => return Ok(()),
        0 | 1 => ("a single host".to_owned(), "add two hosts, or one and a witness"),
        2 => (
            "two hosts without a witness".to_owned(),
            "run `muster volume witness LOCATION`, or add a third host",
        ),
        _ => (format!("more than {MEMBERS_MAX} hosts"), "leave out `--sync` for ordinary copies"),
    };
    Err(ApiError::user(format!("`--sync` is declined: {cluster} cannot fail over")).hint(hint))
}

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
    let services = members.flat_map(|(member, revision)| {
        let is_postgres = |name: &&_| revision.deployments.get(*name).is_some_and(mounts_postgres);
        member.services.iter().filter(is_postgres).map(|service| (&member.app, service))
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
