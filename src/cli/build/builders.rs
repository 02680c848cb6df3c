//! Chooses the hosts that build an image. An image only runs on the platform it was built for, so each platform in the
//! cluster needs one builder.

use std::collections::{BTreeMap, BTreeSet};

use crate::errors::CliError;
use muster_api::client::Client;
use muster_api::{Liveness, Node};
use muster_model::{HostId, platform_fits};
use muster_translate::Translation;

/// A host that builds an image, and the hosts that copy it from there.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Builder {
    /// `None` is the host of the agent.
    pub(super) host: Option<HostId>,
    /// Platform such as `linux/amd64`; empty if unknown.
    pub(super) platform: String,
    /// Names of all live hosts with this platform.
    names: BTreeSet<String>,
}

impl Builder {
    /// Returns true if one of these hosts has this platform.
    pub(super) fn has_platform(&self, hosts: &[String]) -> bool {
        hosts.iter().any(|host| self.names.is_empty() || self.names.contains(host))
    }
}

/// One builder for each platform in the cluster, the host of the agent first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Builders(Vec<Builder>);

impl Builders {
    /// # Errors
    ///
    /// If the agent does not respond.
    pub(super) async fn find(client: &Client, translation: &Translation) -> Result<Self, CliError> {
        let needs_any = !translation.builds.is_empty();
        Ok(Self::from_nodes(if needs_any { client.visible_nodes().await? } else { Vec::new() }))
    }

    fn from_nodes(nodes: Vec<Node>) -> Self {
        let mut builders: BTreeMap<(bool, String), Builder> = BTreeMap::new();
        let own = nodes.iter().find(|node| node.this).map(|node| node.platform.clone());
        let own = own.unwrap_or_default();
        let live = nodes.into_iter().filter(|node| {
            node.this || (node.liveness == Liveness::Alive && !node.platform.is_empty())
        });
        for node in live {
            let is_other = node.platform != own;
            let builder = builders.entry((is_other, node.platform.clone())).or_default();
            builder.platform = node.platform;
            builder.names.insert(node.name);
            if is_other {
                builder.host.get_or_insert(node.id);
            }
        }
        Self(if builders.is_empty() {
            vec![Builder::default()]
        } else {
            builders.into_values().collect()
        })
    }

    /// Returns the platform of the agent's host.
    pub(super) fn platform(&self) -> &str {
        &self.0[0].platform
    }

    /// Returns the builders for an image with these allowed platforms; an empty list allows all. If no host has one of
    /// them, the agent's host builds the image by emulation.
    pub(super) fn for_platforms(&self, wanted: &[String]) -> Vec<&Builder> {
        let fits = |builder: &&Builder| {
            wanted.is_empty() || wanted.iter().any(|one| platform_fits(one, &builder.platform))
        };
        let fitting: Vec<&Builder> = self.0.iter().filter(fits).collect();
        if fitting.is_empty() { vec![&self.0[0]] } else { fitting }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::Backend;
    use muster_api::fake::FakeBackend;

    /// Returns the nodes of a fake cluster with these platforms. The first one is the agent's host.
    async fn builders(platforms: [&str; 3]) -> Builders {
        let mut nodes = FakeBackend::new().nodes().await.unwrap();
        for (node, platform) in nodes.iter_mut().zip(platforms) {
            node.platform = platform.to_owned();
            node.liveness = Liveness::Alive;
        }
        Builders::from_nodes(nodes)
    }

    fn platforms(builders: &[&Builder]) -> Vec<String> {
        builders.iter().map(|builder| builder.platform.clone()).collect()
    }

    #[tokio::test]
    async fn one_builder_per_platform_with_the_local_host_first() {
        let all = builders(["linux/arm64", "linux/amd64", "linux/arm64"]).await;
        assert_eq!(platforms(&all.for_platforms(&[])), ["linux/arm64", "linux/amd64"]);
        assert!(all.0[0].host.is_none() && all.0[1].host.is_some());
        assert_eq!(platforms(&all.for_platforms(&["linux/amd64".to_owned()])), ["linux/amd64"]);
        // Built by emulation.
        assert_eq!(platforms(&all.for_platforms(&["linux/riscv64".to_owned()])), ["linux/arm64"]);
        let same = builders(["linux/amd64"; 3]).await;
        assert_eq!(same.for_platforms(&[]).len(), 1);
    }

    #[tokio::test]
    async fn image_counts_only_on_hosts_of_the_same_platform() {
        let all = builders(["linux/amd64", "linux/arm64", "linux/amd64"]).await;
        let names: Vec<String> = all.0[1].names.iter().cloned().collect();
        assert!(all.0[1].has_platform(&names) && !all.0[0].has_platform(&names));
        assert!(Builder::default().has_platform(&names) && !Builder::default().has_platform(&[]));
    }
}
