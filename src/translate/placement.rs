//! Placement of replicas.

use std::collections::{BTreeMap, BTreeSet};

use super::scope::Scope;
use crate::container::devices;
use crate::extensions::preferred_host;
use muster_model::{Constraint, Placement, ZONE_ATTRIBUTE};

/// Attributes of a host, besides labels.
const ATTRIBUTES: [&str; 5] =
    ["node.id", "node.hostname", ZONE_ATTRIBUTE, "node.platform.os", "node.platform.arch"];
/// Prefixes for labels of hosts and of their Docker Engine.
const LABEL_PREFIXES: [&str; 2] = ["node.labels.", "engine.labels."];

/// Returns the placement of a service.
pub(super) fn convert(scope: &mut Scope<'_>) -> Placement {
    let platform = scope.service.platform.clone();
    let preferred_host = preferred_host::convert(scope);
    let Some(deploy) = scope.service.deploy.as_ref() else {
        return Placement { platform, preferred_host, ..Placement::default() };
    };
    let resources = devices::resources(scope);
    let placement = &deploy.placement;
    let constraints = placement.constraints.iter().filter_map(|text| constraint(scope, text));
    Placement {
        lan: None,
        constraints: constraints.collect(),
        spread: placement
            .preferences
            .iter()
            .filter_map(|preference| spread(scope, preference.spread.as_deref()?))
            .collect(),
        preferred_host,
        max_replicas_per_host: placement.max_replicas_per_node.filter(|most| *most > 0),
        platform,
        // The agent that accepts the revision sets this field.
        offered: BTreeSet::new(),
        data_host: None,
        linked: Default::default(),
        per_host: Default::default(),
        data_from: None,
        replica_data: BTreeMap::new(),
        shared: BTreeMap::new(),
        resources,
    }
}

fn constraint(scope: &mut Scope<'_>, text: &str) -> Option<Constraint> {
    const KEY: &str = "deploy.placement.constraints";
    let parsed = text
        .split_once("==")
        .map(|(attribute, value)| (attribute, true, value))
        .or_else(|| text.split_once("!=").map(|(attribute, value)| (attribute, false, value)));
    let Some((attribute, equal, value)) = parsed else {
        let reason = format!("`{text}` is not a comparison");
        scope.refused(KEY, reason, "use a constraint such as `node.labels.disk == ssd`");
        return None;
    };
    let (attribute, value) = (attribute.trim(), value.trim());
    if attribute == "node.role" {
        let reason =
            format!("`{text}`: every host is both manager and worker, so it is always true");
        scope.approximated(KEY, reason, "label the intended hosts, and use `node.labels.X == Y`");
        return None;
    }
    if !is_known(attribute) {
        let reason = format!("`{text}`: hosts have no attribute `{attribute}`");
        scope.refused(KEY, reason, "label the hosts, and use `node.labels.X == Y`");
        return None;
    }
    Some(Constraint { attribute: attribute.to_owned(), equal, value: value.to_owned() })
}

fn spread(scope: &mut Scope<'_>, label: &str) -> Option<String> {
    if is_known(label) {
        return Some(label.to_owned());
    }
    let reason = format!("hosts have no attribute `{label}` to spread over");
    scope.ignored("deploy.placement.preferences", reason, "use `node.labels.X`");
    None
}

fn is_known(attribute: &str) -> bool {
    let mut labels = LABEL_PREFIXES.iter().filter_map(|begin| attribute.strip_prefix(begin));
    ATTRIBUTES.contains(&attribute) || labels.any(|label| !label.is_empty())
}
