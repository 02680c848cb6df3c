//! Adds what a project leaves out: default values, default networks, names and implied
//! dependencies.
//!
//! Works on the merged tree, so it also serves files that are not interpolated. Their `variables`
//! are empty.

use std::collections::BTreeMap;

use crate::paths::clean_path;
use crate::source::Span;
use crate::syntax::mounts::secret_target;
use crate::syntax::tree::{Entry, Map, Node, Value};

type Variables = BTreeMap<String, String>;

/// Adds the default values of keys. In a `raw` tree, values are as in the file.
pub(crate) fn fill_defaults(tree: &mut Node, variables: &Variables, raw: bool) {
    for section in ["services", "jobs"] {
        for container in maps(tree, section) {
            fill_container(container, raw);
        }
    }
    for config in maps(tree, "configs") {
        let variable = config.get("environment").and_then(|entry| entry.value.as_text());
        if let Some(content) = variable.and_then(|name| variables.get(name)) {
            let content = content.as_str();
            fill(config, "content", |at| Node::text(content, at));
        }
    }
}

/// Requests all devices, unless the request names some.
pub(crate) fn default_device_count(request: &mut Map, raw: bool) {
    if !request.contains_key("device_ids") {
        fill(request, "count", |at| if raw { Node::text("all", at) } else { Node::int(-1, at) });
    }
}

/// Adds the default path of a secret.
pub(crate) fn default_secret_target(secret: &mut Map) {
    let source = secret.get("source").and_then(|entry| entry.value.as_text());
    if let Some(target) = source.map(secret_target) {
        fill(secret, "target", |at| Node::text(target, at));
    }
}

/// Adds implied networks, names and dependencies.
pub(crate) fn normalise(tree: &mut Node, project: &str, variables: &Variables) {
    let at = tree.span;
    let mut uses_default = false;
    for section in ["services", "jobs"] {
        for container in maps(tree, section) {
            uses_default |= join_default_network(container);
            normalise_container(container, variables);
        }
    }
    if let Some(top) = tree.as_map_mut() {
        // The name in the file can contain variables or invalid characters.
        top.insert("name".to_owned(), Entry { key: at, value: Node::text(project, at) });
        if uses_default {
            fill(top, "networks", |at| Node::map([], at));
            if let Some(networks) = child_map(top, "networks") {
                fill_at(networks, "default", at, Node::null);
            }
        }
    }
    for section in ["networks", "volumes", "configs", "secrets"] {
        assign_names(tree, section, project);
    }
}

fn fill_container(container: &mut Map, raw: bool) {
    if let Some(Value::List(servers)) = container.get_mut("dns").map(|entry| &mut entry.value.value)
    {
        servers.retain(|server| !server.is_null() && server.as_text() != Some(""));
    }
    for dependency in entries(container, "depends_on") {
        fill(dependency, "required", |at| Node::bool(true, at));
    }
    for file in items(container, "env_file") {
        fill(file, "required", |at| Node::bool(true, at));
    }
    items(container, "secrets").for_each(default_secret_target);
    for port in items(container, "ports") {
        fill(port, "protocol", |at| Node::text("tcp", at));
        fill(port, "mode", |at| Node::text("ingress", at));
    }
    for mount in items(container, "volumes") {
        if let Some(bind) = child_map(mount, "bind") {
            fill(bind, "create_host_path", |at| Node::bool(true, at));
        }
    }
    items(container, "gpus").for_each(|request| default_device_count(request, raw));
    let reserved =
        ["deploy", "resources", "reservations"].into_iter().try_fold(container, child_map);
    for request in reserved.into_iter().flat_map(|reserved| items(reserved, "devices")) {
        default_device_count(request, raw);
    }
}

/// Joins `default` if the container names no network. Returns true if it is on that network.
fn join_default_network(container: &mut Map) -> bool {
    if container.contains_key("provider") || container.contains_key("network_mode") {
        return false;
    }
    let at = first_key_span(container);
    let entry = container
        .entry("networks".to_owned())
        .or_insert_with(|| Entry { key: at, value: Node::map([], at) });
    if entry.value.is_null() {
        entry.value = Node::map([], at);
    }
    let Some(networks) = entry.value.as_map_mut() else { return false };
    if networks.is_empty() {
        fill_at(networks, "default", at, Node::null);
    }
    let joined = networks.contains_key("default");
    for step in items(container, "pre_start").filter(|_| joined) {
        if !step.contains_key("network_mode") {
            fill(step, "networks", |at| Node::map([], at));
            if let Some(networks) = child_map(step, "networks") {
                fill_at(networks, "default", at, Node::null);
            }
        }
    }
    joined
}

fn normalise_container(container: &mut Map, variables: &Variables) {
    if let Some(entry) = container.get_mut("pull_policy")
        && entry.value.as_text() == Some("if_not_present")
    {
        entry.value = Node::text("missing", entry.value.span);
    }
    if let Some(build) = child_map(container, "build") {
        if !build.contains_key("dockerfile") && !build.contains_key("dockerfile_inline") {
            fill(build, "dockerfile", |at| Node::text("Dockerfile", at));
        }
        if let Some(arguments) = build.get_mut("args") {
            inherit(&mut arguments.value, variables);
            match &mut arguments.value.value {
                Value::List(items) => {
                    items.retain(|item| item.as_text().is_some_and(|text| text.contains('=')));
                }
                Value::Map(map) => map.retain(|_, entry| !entry.value.is_null()),
                Value::Scalar(_) => {}
            }
        }
    }
    if let Some(environment) = container.get_mut("environment") {
        inherit(&mut environment.value, variables);
    }
    for mount in items(container, "volumes") {
        let Some(entry) = mount.get_mut("target") else { continue };
        if let Some(target) = entry.value.as_text().map(clean_path) {
            entry.value = Node::text(target, entry.value.span);
        }
    }
    imply_dependencies(container);
}

/// Returns the number of bytes that variables add to a tree, where it names them without a value.
pub(crate) fn n_inherited_bytes(node: &Node, variables: &Variables) -> usize {
    let length = |name: &str| variables.get(name).map_or(0, String::len);
    let of_names = |names: &Node| match &names.value {
        Value::Map(map) => {
            map.iter().filter(|(_, entry)| entry.value.is_null()).map(|(key, _)| length(key)).sum()
        }
        Value::List(items) => items.iter().filter_map(Node::as_text).map(length).sum(),
        Value::Scalar(scalar) => length(&scalar.text),
    };
    let of_entry = |(key, entry): (&String, &Entry)| {
        let own = if key == "environment" || key == "args" { of_names(&entry.value) } else { 0 };
        own + n_inherited_bytes(&entry.value, variables)
    };
    match &node.value {
        Value::Map(map) => map.iter().map(of_entry).sum(),
        Value::List(items) => items.iter().map(|item| n_inherited_bytes(item, variables)).sum(),
        Value::Scalar(_) => 0,
    }
}

/// Sets names without a value from the variables.
pub(crate) fn inherit(environment: &mut Node, variables: &Variables) {
    match &mut environment.value {
        Value::Map(map) => {
            for (name, entry) in map {
                if let Some(value) = variables.get(name).filter(|_| entry.value.is_null()) {
                    entry.value = Node::text(value.as_str(), entry.value.span);
                }
            }
        }
        Value::List(items) => {
            for item in items {
                let Some(name) = item.as_text() else { continue };
                if let Some(value) = variables.get(name) {
                    *item = Node::text(format!("{name}={value}"), item.span);
                }
            }
        }
        Value::Scalar(_) => {}
    }
}

fn imply_dependencies(container: &mut Map) {
    let text = |entry: &Entry| entry.value.as_text().map(str::to_owned);
    let texts = |key: &str| {
        let list = container.get(key).and_then(|entry| entry.value.as_list()).unwrap_or_default();
        list.iter().filter_map(|item| item.as_text().map(str::to_owned)).collect::<Vec<_>>()
    };
    let mut implied: Vec<(String, bool)> = Vec::new();
    for link in texts("links") {
        let target = match link.split_once(':') {
            Some((target, alias)) if !alias.contains(':') => target.to_owned(),
            _ => link,
        };
        implied.push((target, true));
    }
    for key in ["network_mode", "ipc", "pid", "uts", "cgroup"] {
        let shared = container.get(key).and_then(text);
        let target = shared.as_deref().and_then(|text| text.strip_prefix("service:"));
        implied.extend(target.map(|target| (target.to_owned(), true)));
    }
    for source in texts("volumes_from").iter().filter(|item| !item.starts_with("container:")) {
        implied.push((source.split(':').next().unwrap_or(source).to_owned(), false));
    }
    if implied.is_empty() {
        return;
    }
    fill(container, "depends_on", |at| Node::map([], at));
    let Some(depends_on) = child_map(container, "depends_on") else { return };
    for (target, restart) in implied {
        fill(depends_on, &target, |at| {
            let condition = Node::text("service_started", at);
            let (required, restart) = (Node::bool(true, at), Node::bool(restart, at));
            Node::map([("condition", condition), ("required", required), ("restart", restart)], at)
        });
    }
}

fn assign_names(tree: &mut Node, section: &str, project: &str) {
    let Some(resources) = tree.as_map_mut().and_then(|top| child_map(top, section)) else { return };
    for (key, entry) in resources {
        let external = super::validate::is_external(&entry.value);
        if entry.value.is_null() {
            entry.value = Node::map([], entry.key);
        }
        let Some(resource) = entry.value.as_map_mut() else { continue };
        let name = if external { key.clone() } else { format!("{project}_{key}") };
        fill_at(resource, "name", entry.key, |at| Node::text(name, at));
    }
}

/// Returns the entries of a section that are mappings.
pub(crate) fn maps<'t>(tree: &'t mut Node, section: &str) -> impl Iterator<Item = &'t mut Map> {
    let top = tree.as_map_mut();
    top.into_iter().flat_map(move |top| entries(top, section))
}

fn entries<'t>(map: &'t mut Map, key: &str) -> impl Iterator<Item = &'t mut Map> {
    let entries = child_map(map, key).into_iter().flat_map(Map::values_mut);
    entries.filter_map(|entry| entry.value.as_map_mut())
}

pub(crate) fn items<'t>(map: &'t mut Map, key: &str) -> impl Iterator<Item = &'t mut Map> {
    let items = match map.get_mut(key).map(|entry| &mut entry.value.value) {
        Some(Value::List(items)) => items.iter_mut(),
        Some(Value::Map(_) | Value::Scalar(_)) | None => [].iter_mut(),
    };
    items.filter_map(Node::as_map_mut)
}

fn child_map<'t>(map: &'t mut Map, key: &str) -> Option<&'t mut Map> {
    map.get_mut(key)?.value.as_map_mut()
}

/// Returns the location for added keys: that of the first key in the mapping.
fn first_key_span(map: &Map) -> Span {
    map.values().next().map(|entry| entry.key).unwrap_or_default()
}

fn fill(map: &mut Map, key: &str, value: impl FnOnce(Span) -> Node) {
    let at = first_key_span(map);
    fill_at(map, key, at, value);
}

pub(crate) fn fill_at(map: &mut Map, key: &str, at: Span, value: impl FnOnce(Span) -> Node) {
    if !map.contains_key(key) {
        map.insert(key.to_owned(), Entry { key: at, value: value(at) });
    }
}
