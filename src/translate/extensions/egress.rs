//! `x-egress`: what the containers of a network may reach outside the cluster.

use std::sync::LazyLock;

use super::format::Format;
use super::scalars::choice;
use crate::verdict::Notes;
use muster_compose::project::Network;
use muster_model::Egress;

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
