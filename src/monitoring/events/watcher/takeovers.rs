//! Events about volumes that continue from standby copies.

use super::EventDraft;
use muster_api::ClusterEventKind;
use muster_logic::view::ClusterView;
use muster_logic::volumes::running;
use muster_logic::volumes::snapshots::sources::mounts;
use muster_model::{AppName, Liveness, Takeover};
use muster_views::format_age;
use muster_views::standbys::former_host;
use muster_views::sync::outcomes::Outcomes;

/// Returns an event for the app that has planned a takeover, and one for each other app that mounts the volume. Returns
/// `None` until the new host has completed the takeover.
pub(super) fn takeover_events(
    view: &ClusterView<'_>,
    planner: &AppName,
    taken_over @ (volume, _): (&String, &Takeover),
) -> Option<Vec<EventDraft>> {
    let others = running(view).filter(|other| other.app != *planner && mounts(other, volume));
    let apps = [planner].into_iter().chain(others.map(|other| &other.app));
    let describe = |app: &AppName| {
        let subject = match app == planner {
            true => format!("volume `{volume}`"),
            false => format!("volume `{volume}` of app `{app}`"),
        };
        event(view, (app, &subject), taken_over)
    };
    apps.map(describe).collect()
}

fn event(
    view: &ClusterView<'_>,
    (app, subject): (&AppName, &str),
    (volume, takeover): (&String, &Takeover),
) -> Option<EventDraft> {
    let outcomes = Outcomes::of(view, app, [(volume, takeover)]).only(app);
    if outcomes.is_pending() {
        return None;
    }
    let (host, from) = (view.host_name(&takeover.host), former_host(view, takeover));
    let seconds = takeover.at.0.saturating_sub(takeover.copied.0);
    let cause = match view.liveness(&takeover.from) {
        Liveness::Alive if !takeover.was_down => format!("the data on {from} is missing"),
        _ => format!("{from} went down"),
    };
    let message = match outcomes.describe(seconds) {
        Some(losses) => {
            format!("{subject} failed over to `{host}`, because {cause}: {losses}")
        }
        None => format!(
            "{subject} failed over to `{host}` with a copy that is {} old, because {cause}",
            format_age(seconds)
        ),
    };
    let (kind, subject) = (ClusterEventKind::TookOver, volume.to_owned());
    Some(EventDraft { kind, subject, app: Some(app.clone()), message })
}
