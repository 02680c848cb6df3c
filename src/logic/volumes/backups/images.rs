//! Selects the local-only images to back up. An app's images share one snapshot.

use std::collections::BTreeSet;

use super::Source;
use crate::membership::coordinator::weight;
use crate::placement::spare_images::is_local;
use crate::view::ClusterView;
use muster_model::{AppName, HostFacts, Intent, Liveness, Revision, normal_reference};

/// The images of an app that this host backs up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Images {
    /// The snapshot to make.
    pub source: Source,
    /// The image references.
    pub references: BTreeSet<String>,
}

/// Returns the name under which this host saves the images of an app, such as `shop/images-amd64`. No volume can have
/// such a name.
pub fn snapshot_name(view: &ClusterView<'_>, app: &AppName) -> String {
    let platform = view.hosts.get(view.me).map_or("", |local_host| &local_host.facts.platform);
    format!("{app}/images-{}", platform.trim_start_matches("linux/").replace('/', "-"))
}

/// Returns what this host has to back up for some apps, or for all if `apps` is empty. For each app and platform,
/// one of the hosts that hold its images is elected to back up all of them.
pub fn local_only(view: &ClusterView<'_>, apps: &BTreeSet<AppName>) -> Vec<Images> {
    let Some(local_host) = view.hosts.get(view.me) else { return Vec::new() };
    let peers =
        || view.hosts.iter().filter(|(_, host)| host.facts.platform == local_host.facts.platform);
    let requested = view.state.apps().filter(|app| apps.is_empty() || apps.contains(*app));
    let running = requested.filter_map(|app| view.state.winner(app));
    let of_app = |revision: &Revision| {
        let mut references = local_images(revision);
        references.retain(|image| peers().any(|(_, host)| has_image(host.facts, image)));
        // Agents that are too old to set data aside do not save images either.
        let sources = peers().filter(|(_, host)| {
            host.liveness == Liveness::Alive
                && host.facts.sets_aside
                && references.iter().any(|image| has_image(host.facts, image))
        });
        let name = snapshot_name(view, &revision.app);
        let (chosen, _) = sources.max_by_key(|(host, _)| weight(&name, host))?;
        let source = Source { name, apps: [revision.app.clone()].into(), ..Source::default() };
        (*chosen == view.me).then_some(Images { source, references })
    };
    running
        .filter(|revision| {
            revision.intent == Intent::Run && revision.unfinished_restore().is_none()
        })
        .filter_map(|revision| of_app(revision))
        .collect()
}

/// Returns the images of an app that only a backup can bring back, because no live host has them.
pub fn lost(view: &ClusterView<'_>, revision: &Revision) -> BTreeSet<String> {
    let live = || view.hosts.values().filter(|host| host.liveness == Liveness::Alive);
    let mut images = local_images(revision);
    images.retain(|image| !live().any(|host| has_image(host.facts, image)));
    images
}

fn local_images(revision: &Revision) -> BTreeSet<String> {
    let included =
        revision.all_deployments().filter(|(_, deployment)| !deployment.backup.volumes.skip);
    let containers = included.flat_map(|(_, deployment)| deployment.containers());
    containers.filter(|spec| is_local(spec)).map(|spec| spec.image.clone()).collect()
}

fn has_image(host: &HostFacts, image: &str) -> bool {
    host.images.contains(&normal_reference(image))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Cluster, deployment, host, revision};

    const SITE: &str = "shop-site:muster-0123456789ab";

    fn shop() -> Revision {
        revision(1, &[("site", deployment(SITE, 1)), ("cache", deployment("redis", 1))])
    }

    /// Returns a cluster in which some hosts have both images.
    fn cluster(sources: &[usize]) -> Cluster {
        let mut cluster = Cluster::new(3);
        cluster.submit(shop());
        for source in sources {
            let images = [SITE, "redis"].map(normal_reference);
            cluster.change(*source, |facts| facts.images = images.into());
        }
        cluster
    }

    fn saved(cluster: &Cluster) -> Vec<BTreeSet<String>> {
        let all = cluster.look(|view| local_only(view, &BTreeSet::new()));
        all.into_iter().map(|images| images.references).collect()
    }

    #[test]
    fn host_saves_built_images_unless_another_one_does() {
        assert!(saved(&cluster(&[2])).is_empty());
        let site = [BTreeSet::from([SITE.to_owned()])];
        assert_eq!(saved(&cluster(&[1])), site);
        let mut shared = cluster(&[1, 2, 3]);
        shared.change(2, |facts| facts.sets_aside = false);
        shared.change(3, |facts| facts.platform = "linux/arm64".to_owned());
        assert_eq!(saved(&shared), site);
    }

    #[test]
    fn image_is_lost_with_its_last_host() {
        let mut cluster = cluster(&[2]);
        assert!(cluster.look(|view| lost(view, &shop())).is_empty());
        cluster.liveness.insert(host(2), Liveness::Dead);
        assert_eq!(cluster.look(|view| lost(view, &shop())), [SITE.to_owned()].into());
    }
}
