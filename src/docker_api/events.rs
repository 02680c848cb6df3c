//! Docker's events for changes of replicas. Pure.

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::query::Query;
use crate::render::{health, is_running, network_id, text};
use muster_model::catalog::{Entry, EntryState};
use muster_model::{AppName, split_reference};

#[derive(Debug)]
pub(crate) struct Event {
    pub(crate) app: AppName,
    pub(crate) at: Timestamp,
    pub(crate) json: Value,
    /// What the sockets of other projects show instead, if members control the container.
    pub(crate) public: Option<Box<Self>>,
}

/// Returns the actions that lead from one state of a container to the next.
pub(crate) fn actions(
    old: Option<&Entry>,
    new: Option<&Entry>,
    has_new_details: bool,
) -> Vec<String> {
    let (ran, runs) = (old.is_some_and(is_running), new.is_some_and(is_running));
    let differs =
        |test: fn(&Entry, &Entry) -> bool| old.zip(new).is_some_and(|(old, new)| test(old, new));
    let is_paused = |entry: Option<&Entry>| entry.is_some_and(|it| it.state == EntryState::Paused);
    let restarted = differs(|old, new| old.started.zip(new.started).is_some_and(|(a, b)| a != b));
    // Traefik and nginx-proxy only reload after `start`, `die` and `health_status`.
    let needs_reload = has_new_details
        || differs(|old, new| old.health != new.health || old.networks != new.networks)
        || differs(|old, new| old.public_labels != new.public_labels);
    let health_status = format!("health_status: {}", new.and_then(health).unwrap_or("healthy"));
    // caddy-docker-proxy ignores `health_status`, but not events of networks.
    let is_readdressed = ran && runs && differs(|old, new| old.networks != new.networks);
    let has_address = new.is_some_and(|new| new.networks.values().any(Option::is_some));
    let all = [
        ("create", old.is_none()),
        ("rename", differs(|old, new| old.name != new.name)),
        ("die", ran && (!runs || restarted)),
        ("stop", ran && !runs),
        ("start", runs && (!ran || restarted)),
        ("pause", !is_paused(old) && is_paused(new)),
        ("unpause", runs && is_paused(old) && !is_paused(new)),
        (&health_status, ran && runs && needs_reload),
        (if has_address { "connect" } else { "disconnect" }, is_readdressed),
        ("destroy", new.is_none()),
    ];
    all.into_iter().filter(|(_, applies)| *applies).map(|(action, _)| action.to_owned()).collect()
}

impl Event {
    pub(crate) fn new(action: &str, entry: &Entry, container: &Value, at: Timestamp) -> Self {
        let mut attributes = container["Config"]["Labels"].clone();
        (attributes["name"], attributes["image"]) =
            (entry.name.as_str().into(), entry.image.as_str().into());
        if action == "die" {
            attributes["exitCode"] = container["State"]["ExitCode"].to_string().into();
        }
        let mut json = json!({
            "status": action, "id": container["Id"], "from": entry.image, "Type": "container", "Action": action,
            "Actor": {"ID": container["Id"], "Attributes": attributes}, "scope": "local",
            "time": at.as_second(), "timeNano": i64::try_from(at.as_nanosecond()).ok(),
        });
        if matches!(action, "connect" | "disconnect") {
            let name = entry.networks.keys().next().map_or("host", String::as_str);
            let attributes = json!({"container": container["Id"], "name": name, "type": "bridge"});
            json = json!({
                "Type": "network", "Action": action, "Actor": {"ID": network_id(name), "Attributes": attributes},
                "scope": "local", "time": json["time"], "timeNano": json["timeNano"],
            });
        }
        Self { app: entry.app.clone(), at, json, public: None }
    }

    pub(crate) fn matches(&self, query: &Query) -> bool {
        let attributes = &self.json["Actor"]["Attributes"];
        let [action, id, image] = ["Action", "id", "from"].map(|key| text(&self.json[key]));
        query.matches(attributes, |key, value| match key {
            "type" => self.json["Type"] == value,
            "network" => {
                self.json["Type"] == "network"
                    && (self.json["Actor"]["ID"] == value || attributes["name"] == value)
            }
            "scope" => value == "local",
            "event" => action == value || action.split(':').next() == Some(value),
            "container" => id.starts_with(value) || attributes["name"] == value,
            "image" => image == value || split_reference(image).0 == value,
            _ => false,
        })
    }
}
