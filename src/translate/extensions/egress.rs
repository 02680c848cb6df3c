//! `x-egress`: what the containers of a network may reach outside the cluster.

use std::sync::LazyLock;

use serde_json::Value;

use super::format::Format;
use super::scalars::choice;
use crate::verdict::{Notes, Verdict};
use muster_compose::project::{Network, Project};
use muster_model::{Egress, Revision};

/// Name of the key.
pub const KEY: &str = "x-egress";
pub(crate) static FORMAT: LazyLock<Format<Egress>> = LazyLock::new(|| {
    choice("a kind of egress", &[("internet", Egress::Internet), ("any", Egress::Any)])
        .describe("keep the containers of a network away from the LAN and the hosts")
});

/// Returns the value of the network `key`.
pub(crate) fn convert(key: &str, network: &Network, notes: &mut Notes) -> Egress {
    let path = format!("networks.{key}.{KEY}");
    network.other.get(KEY).and_then(|value| FORMAT.read(&path, value, notes)).unwrap_or_default()
}

/// Warns where the key does not restrict what the user may think it does.
pub(crate) fn add_notes(project: &Project, revision: &Revision, notes: &mut Notes) {
    if project.extensions.get(KEY).is_some_and(Value::is_string) {
        notes.add(
            KEY.to_owned(),
            Verdict::Ignored,
            "it is set at the top level",
            "set it on a network",
        );
    }
    for (name, deployment) in revision.all_deployments() {
        let networks = || {
            let keys = deployment.networks.keys();
            keys.filter_map(|key| Some((key, revision.networks.get(key)?)))
        };
        let restricted = networks().find(|(_, spec)| !spec.egress.is_any());
        let open = networks().find(|(_, spec)| spec.egress.is_any() && !spec.internal);
        let open = open.map(|(key, _)| key).or_else(|| deployment.container.lans.keys().next());
        if let Some(((restricted, _), open)) = restricted.zip(open) {
            let reason = format!("`{name}` reaches the LAN through its network `{open}`");
            let remedy = format!("set `{KEY}: internet` there too, or take `{name}` off it");
            notes.add(format!("networks.{restricted}.{KEY}"), Verdict::Ignored, reason, &remedy);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn unknown_value_is_refused() {
        assert_eq!(FORMAT.parse(KEY, &json!("internet")), (Some(Egress::Internet), Vec::new()));
        for value in [json!("none"), json!(true), json!(["internet"])] {
            let (_, problems) = FORMAT.parse(KEY, &value);
            assert!(format!("{problems:?}").contains("`internet` or `any`"), "{value}");
        }
    }
}
