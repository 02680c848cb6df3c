//! Describes data that a change would give up although its plan lists no volume.

use std::collections::BTreeSet;

use muster_api::{Advice, Refusal};
use muster_logic::view::ClusterView;
use muster_logic::volumes::lost::{given_up_by_accident, lost_data};
use muster_model::{Intent, Revision};

/// Keeps commands such as `start` and `scale` from running a service without the folders of a removed host.
pub fn refusal(view: &ClusterView<'_>, requested: &Revision) -> Option<Refusal> {
    let data = given_up_by_accident(view, requested)?;
    Some(Refusal {
        message: format!("`{data}` was on a host that has been removed"),
        hint: Some(recovery_hint(requested)),
        image: None,
    })
}

/// Points out that a service starts over, or that a removal detaches anonymous volumes.
pub fn advice(view: &ClusterView<'_>, requested: &Revision) -> Vec<Advice> {
    let lost = lost_data(view, requested).map(|data| Advice {
        message: format!(
            "the app starts over without its data on the removed host, such as `{data}`"
        ),
        hint: Some(recovery_hint(requested)),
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

fn recovery_hint(Revision { app, .. }: &Revision) -> String {
    format!("to get its backup back, run `muster down -p {app}`, then `muster restore {app}`")
}
