//! What endpoints and names have in common: the networks that several apps share, and the reuse of results.

use std::collections::{BTreeMap, BTreeSet};

use crate::view::ClusterView;
use muster_model::{AppName, NetworkBlock, NetworkName};

/// The last result, and the apps that have not changed since.
pub(crate) struct Previous<'p, T>(pub(crate) Option<(&'p T, &'p BTreeSet<&'p AppName>)>);

impl<T> Previous<'_, T> {
    /// Returns the result if it is still valid for an app.
    pub(crate) fn of(&self, app: &AppName) -> Option<&T> {
        self.0.filter(|(_, unchanged)| unchanged.contains(app)).map(|(result, _)| result)
    }
}

/// A network of an app.
pub(crate) type AppNetwork<'v> = (&'v AppName, &'v NetworkName);

/// Returns the networks that several apps may join, by name. At least one of the apps declares such a network as
/// external.
pub(crate) fn common_networks<'v>(
    view: &ClusterView<'v>,
) -> BTreeMap<&'v str, BTreeSet<AppNetwork<'v>>> {
    let revisions = view.plans.iter().filter_map(|(app, plan)| {
        view.state.revision(app, &plan.revision).map(|revision| (*app, revision))
    });
    let all: Vec<_> = revisions
        .flat_map(|(app, revision)| revision.networks.iter().map(move |one| (app, one)))
        .collect();
    let requested = all.iter().filter_map(|(_, (_, spec))| spec.shared.as_deref());
    let mut common: BTreeMap<&str, BTreeSet<AppNetwork<'_>>> =
        requested.map(|name| (name, BTreeSet::new())).collect();
    for (app, (network, spec)) in all {
        if let Some(places) = common.get_mut(spec.common_name()) {
            places.insert((app, network));
        }
    }
    common
}

/// Returns true if the network of a block is internal, according to the latest revision that contains it, as replicas
/// of an older one may still be running. A network that no revision contains counts as internal.
pub(super) fn is_internal(view: &ClusterView<'_>, block: &NetworkBlock) -> bool {
    let revisions = view.state.revisions(&block.app);
    let known = revisions.filter_map(|(_, revision)| {
        Some((revision.sequence(), revision.is_internal(&block.network)?))
    });
    known.max().is_none_or(|(_, internal)| internal)
}

/// Rebuilds a map with full nodes. Insertions leave up to half of its memory unused.
pub(crate) fn compact<K: Ord, V>(map: BTreeMap<K, V>) -> BTreeMap<K, V> {
    map.into_iter().collect()
}
