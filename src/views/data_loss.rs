//! Warns about losses of data or protection that the plan of a change does not show.

use std::collections::BTreeSet;

use muster_api::{Advice, Refusal};
use muster_logic::view::ClusterView;
use muster_logic::volumes::lost::{given_up_by_accident, lost_data, newest_local_copy};
use muster_logic::volumes::standby::{Group, groups};
use muster_model::{Intent, Revision, SealedRevision};

/// Keeps commands such as `start` and `scale` from running a service without the folders of a removed host.
pub fn refusal(view: &ClusterView<'_>, requested: &Revision) -> Option<Refusal> {
    let data = given_up_by_accident(view, requested)?;
    Some(Refusal {
        message: format!("`{data}` was on a host that has been removed"),
        hint: Some(recovery_hint(view, requested, data)),
        image: None,
    })
}

/// Points out that a service starts over, or that a removal detaches anonymous volumes.
pub fn advice(view: &ClusterView<'_>, requested: &Revision) -> Vec<Advice> {
    let lost = lost_data(view.state, requested).map(|data| Advice {
        message: format!(
            "the app starts over without its data on the removed host, such as `{data}`"
        ),
        hint: Some(recovery_hint(view, requested, data)),
    });
    let replicas = view.statuses().map(|(_, status)| status).filter(|status| {
        requested.intent == Intent::Remove && status.replica.app == requested.app && status.own_data
    });
    let services = BTreeSet::from_iter(replicas.map(|status| &status.replica.service));
    let anonymous = services.into_iter().map(|service| Advice {
        message: format!("the anonymous volumes of `{service}` become local copies for 7 days, and the next `up` starts empty"),
        hint: Some("give a volume a name to keep it".to_owned()),
    });
    lost.into_iter().chain(anonymous).collect()
}

/// Points out that a change turns off `sync` or automatic failover. Rules in a file replace those of the cluster as a
/// whole, so adding one key can turn off others.
pub fn reduced_protection(view: &ClusterView<'_>, requested: &SealedRevision) -> Vec<Advice> {
    let current = view.state.winner(&requested.app).filter(|_| requested.intent == Intent::Run);
    let before = current.map(groups).unwrap_or_default();
    let advise = |group: &Group| {
        let old = before.iter().find(|old| group.volumes.keys().any(|name| old.contains(name)))?;
        let dropped = [
            (old.rules.auto && !group.rules.auto).then_some("failover: auto"),
            (old.rules.sync && !group.rules.sync).then_some("sync: true"),
        ];
        let keys = Vec::from_iter(dropped.into_iter().flatten()).join(", ");
        (!keys.is_empty()).then(|| Advice {
            message: format!("this turns off `{keys}` for `{}`", group.name()),
            hint: Some("to keep that, add it to `x-standby`".to_owned()),
        })
    };
    groups(requested).iter().filter_map(advise).collect()
}

fn recovery_hint(view: &ClusterView<'_>, Revision { app, .. }: &Revision, data: &str) -> String {
    let backup =
        format!("to get its backup back, run `muster down -p {app}`, then `muster restore {app}`");
    Vec::from_iter(recovery_from_copy(view, data).into_iter().chain([backup])).join("; ")
}

/// Says how to continue from the best copy of a removed host's data, if another host has one.
pub(crate) fn recovery_from_copy(view: &ClusterView<'_>, data: &str) -> Option<String> {
    let standby = view.state.standbys().find(|(_, report)| {
        report
            .copies
            .values()
            .any(|copy| copy.volumes.contains(data) && view.state.is_removed(&copy.from))
    });
    if let Some((host, _)) = standby {
        return Some(format!(
            "`muster up` turns its standby copy on `{}` into a local copy, which `muster volume recover` puts back",
            view.host_name(host)
        ));
    }
    if let Some(host) = view.volume_host(data) {
        return Some(format!(
            "`muster up` continues with the older or different files on `{}`",
            view.host_name(host)
        ));
    }
    let name = newest_local_copy(view, data)?;
    Some(format!(
        "to continue from older data, run `muster up`, then `muster volume recover {name}`"
    ))
}
