//! Writes replicas and cluster networks as Docker's JSON. Pure.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::{Map, Value, json};

use muster_model::catalog::{EngineLocation, Entry, EntryState};
use muster_model::{Health, SECRET_COMMAND_LABEL, WallSeconds, sha256_hex};

/// Prefixes of the variables from which nginx-proxy and its companion learn about sites.
const PROXY_VARIABLES: [&str; 3] = ["VIRTUAL_", "LETSENCRYPT_", "ACME_"];

pub(crate) fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(crate) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

/// Returns true for the labels of muster's containers and networks, which the catalog replaces.
pub(crate) fn is_replica(labels: &Value) -> bool {
    labels.get("muster.app").is_some()
}

pub(crate) fn network_id(name: &str) -> String {
    sha256_hex(name.as_bytes())
}

pub(crate) fn state(entry: &Entry) -> &'static str {
    match entry.state {
        EntryState::Created => "created",
        EntryState::Running => "running",
        EntryState::Paused => "paused",
        EntryState::Removing => "removing",
        EntryState::Exited(_) => "exited",
    }
}

pub(crate) fn is_running(entry: &Entry) -> bool {
    matches!(entry.state, EntryState::Running | EntryState::Paused)
}

pub(crate) fn health(entry: &Entry) -> Option<&'static str> {
    match entry.health {
        _ if !is_running(entry) => None,
        Health::None => None,
        Health::Starting => Some("starting"),
        Health::Healthy => Some("healthy"),
        Health::Unhealthy => Some("unhealthy"),
    }
}

fn time(at: Option<WallSeconds>) -> String {
    let time = at.and_then(|at| Timestamp::from_second(at.0.try_into().ok()?).ok());
    time.map_or("0001-01-01T00:00:00Z".to_owned(), |time| time.to_string())
}

/// Returns a replica as `docker inspect` shows it. `details` is what its engine said once; the catalog has everything
/// that changes.
pub(crate) fn inspect(id: &str, entry: &Entry, details: Option<&Value>) -> Value {
    let mut all = details.cloned().unwrap_or_else(|| {
        json!({"Image": "", "Path": "", "Args": [], "Mounts": [], "Config": {"Env": [], "Tty": false}})
    });
    (all["Id"], all["Name"]) = (id.into(), format!("/{}", entry.name).into());
    (all["Created"], all["RestartCount"]) = (time(entry.created).into(), entry.restarts.into());
    all["State"] = json!({
        "Status": state(entry), "Running": is_running(entry), "Paused": entry.state == EntryState::Paused,
        "Restarting": false, "OOMKilled": false, "Dead": false, "Pid": 0, "Error": "",
        "ExitCode": if let EntryState::Exited(code) = entry.state { code } else { 0 },
        "StartedAt": time(entry.started), "FinishedAt": time(entry.ended),
    });
    if let Some(health) = health(entry) {
        all["State"]["Health"] = json!({"Status": health, "FailingStreak": 0, "Log": []});
    }
    let config = &mut all["Config"];
    config["Image"] = entry.image.as_str().into();
    for (key, value) in &entry.labels {
        config["Labels"][key] = value.as_str().into();
    }
    // Hooks have environment values.
    config["Labels"].as_object_mut().map(|labels| labels.remove("muster.pre_stop"));
    for port in &entry.exposed {
        config["ExposedPorts"][port] = json!({});
    }
    all["NetworkSettings"] = network_settings(id, entry, &all["Config"]["ExposedPorts"]);
    let mode = match entry.networks.keys().next().map(String::as_str) {
        // A proxy would connect to its own host.
        Some("host") if entry.engine != EngineLocation::Local => "default",
        Some(first) => first,
        None => all["HostConfig"]["NetworkMode"].as_str().unwrap_or("none"),
    };
    all["HostConfig"]["NetworkMode"] = mode.into();
    all
}

fn network_settings(id: &str, entry: &Entry, exposed: &Value) -> Value {
    let ports = exposed.as_object().into_iter().flat_map(Map::keys).map(|key| {
        let published = entry
            .ports
            .iter()
            .filter(|port| format!("{}/{}", port.target, port.protocol.as_str()) == *key);
        let bindings = Vec::from_iter(published.map(|port| {
            let address = port.host_ip.map_or("0.0.0.0".to_owned(), |address| address.to_string());
            json!({"HostIp": address, "HostPort": port.published.to_string()})
        }));
        (key.clone(), json!((!bindings.is_empty()).then_some(bindings)))
    });
    let networks = entry.networks.iter().map(|(name, address)| {
        let endpoint = json!({
            "NetworkID": network_id(name), "EndpointID": id,
            "Aliases": Vec::from_iter(entry.labels.get("com.docker.compose.service")),
            "IPAddress": address.map(|address| address.to_string()).unwrap_or_default(), "IPPrefixLen": 32,
            "Gateway": "", "GlobalIPv6Address": "", "MacAddress": "",
        });
        (name.clone(), endpoint)
    });
    json!({"IPAddress": "", "Ports": Map::from_iter(ports), "Networks": Map::from_iter(networks)})
}

/// Returns a replica as `docker ps` gets it, from the result of [`inspect`].
pub(crate) fn summary(entry: &Entry, all: &Value, now: Timestamp) -> Value {
    let mut ports = Vec::new();
    for (key, bindings) in all["NetworkSettings"]["Ports"].as_object().into_iter().flatten() {
        let (port, protocol) = key.split_once('/').unwrap_or((key, "tcp"));
        let private = json!({"PrivatePort": port.parse::<u16>().ok(), "Type": protocol});
        ports.extend(items(bindings).map(|binding| {
            let mut port = private.clone();
            port["IP"] = binding["HostIp"].clone();
            port["PublicPort"] = text(&binding["HostPort"]).parse::<u16>().ok().into();
            port
        }));
        ports.extend(bindings.is_null().then_some(private));
    }
    let words = [&all["Path"]].into_iter().chain(items(&all["Args"]));
    let command = Vec::from_iter(words.filter(|_| !has_secret_command(all)).map(text));
    json!({
        "Id": all["Id"], "Names": [all["Name"]], "Image": entry.image, "ImageID": all["Image"],
        "Command": command.join(" "), "Created": entry.created.unwrap_or_default().0, "Ports": ports,
        "Labels": all["Config"]["Labels"], "State": state(entry), "Status": status(entry, now),
        "HostConfig": {"NetworkMode": all["HostConfig"]["NetworkMode"]},
        "NetworkSettings": {"Networks": all["NetworkSettings"]["Networks"]}, "Mounts": all["Mounts"],
    })
}

/// Returns text such as `Up 5 minutes (healthy)`.
fn status(entry: &Entry, now: Timestamp) -> String {
    let age = |since: Option<WallSeconds>| {
        let seconds =
            since.map_or(0, |since| now.as_second().unsigned_abs().saturating_sub(since.0));
        let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
        let (length, unit) =
            units.into_iter().find(|(length, _)| seconds >= 2 * length).unwrap_or((1, "seconds"));
        format!("{} {unit}", seconds / length)
    };
    match (entry.state, health(entry)) {
        (EntryState::Created, _) => "Created".to_owned(),
        (EntryState::Running, None) => format!("Up {}", age(entry.started)),
        (EntryState::Running, Some("starting")) => {
            format!("Up {} (health: starting)", age(entry.started))
        }
        (EntryState::Running, Some(health)) => format!("Up {} ({health})", age(entry.started)),
        (EntryState::Paused, _) => format!("Up {} (Paused)", age(entry.started)),
        (EntryState::Removing, _) => "Removal In Progress".to_owned(),
        (EntryState::Exited(code), _) => format!("Exited ({code}) {} ago", age(entry.ended)),
    }
}

/// Returns a cluster network without containers.
pub(crate) fn network(name: &str) -> Value {
    json!({
        "Name": name, "Id": network_id(name), "Created": time(None), "Scope": "local", "Driver": "bridge",
        "EnableIPv6": false, "IPAM": {"Driver": "default", "Config": []}, "Internal": false, "Attachable": false,
        "Ingress": false, "Containers": {}, "Options": {}, "Labels": {},
    })
}

/// Returns an inspected container as other projects see it: without the labels of its image, and with only `labels` of
/// its own. The labels of muster stay.
pub(crate) fn with_labels(all: &Value, labels: &BTreeMap<String, String>) -> Value {
    let mut all = all.clone();
    let config = &mut all["Config"];
    let own = config["Labels"]
        .as_object()
        .into_iter()
        .flatten()
        .filter(|(key, _)| key.starts_with("muster."));
    let public = labels.iter().map(|(key, value)| (key.clone(), value.as_str().into()));
    config["Labels"] =
        Map::from_iter(own.map(|(key, value)| (key.clone(), value.clone())).chain(public)).into();
    let is_for_proxy = |line: &&Value| PROXY_VARIABLES.iter().any(|it| text(line).starts_with(it));
    config["Env"] = items(&config["Env"]).filter(|line| !is_for_proxy(line)).cloned().collect();
    all
}

/// Returns a replica that is not in the catalog. A member may have chosen its labels, so labels for proxies are left
/// out.
pub(crate) fn unlisted(all: &Value) -> Value {
    let labels = all["Config"]["Labels"].as_object().into_iter().flatten();
    let compose = labels.filter(|(key, _)| key.starts_with("com.docker.compose."));
    let compose = compose.map(|(key, value)| (key.clone(), text(value).to_owned()));
    with_labels(all, &compose.chain([("traefik.enable".to_owned(), "false".to_owned())]).collect())
}

fn has_secret_command(all: &Value) -> bool {
    all["Config"]["Labels"].get(SECRET_COMMAND_LABEL).is_some()
}

/// Removes the environment values of an inspected container, and other places where they tend to show.
pub(crate) fn redact(all: &mut Value) {
    let names = items(&all["Config"]["Env"]).filter_map(|line| text(line).split('=').next());
    all["Config"]["Env"] = names.map(|name| format!("{name}=")).collect();
    if has_secret_command(all) {
        (all["Path"], all["Args"]) = (json!(""), json!([]));
        for key in ["Cmd", "Entrypoint", "Healthcheck"] {
            all["Config"][key] = Value::Null;
        }
    }
    for (pointer, empty) in
        [("/State/Health/Log", json!([])), ("/HostConfig/LogConfig/Config", json!({}))]
    {
        if let Some(value) = all.pointer_mut(pointer) {
            *value = empty;
        }
    }
}
