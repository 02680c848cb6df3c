//! Events about volumes that continue from standby copies.

use super::EventDraft;
use muster_api::ClusterEventKind;
use muster_logic::view::ClusterView;
use muster_model::{AppName, Takeover};
use muster_views::format_age;

pub(super) fn takeover_event(
    view: &ClusterView<'_>,
    app: &AppName,
    volume: &str,
    takeover: &Takeover,
) -> EventDraft {
    let [host, from] = [&takeover.host, &takeover.from].map(|host| view.host_name(host));
    let age = format_age(takeover.at.0.saturating_sub(takeover.copied.0));
    let message = format!(
        "volume `{volume}` failed over to `{host}` with a copy that is {age} old, because \
         `{from}` went down"
    );
    let (kind, subject) = (ClusterEventKind::TookOver, volume.to_owned());
    EventDraft { kind, subject, app: Some(app.clone()), message }
}
