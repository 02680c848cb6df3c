//! In which order apps start that share networks. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Revision;

/// The networks that decide when an app starts.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SharedNetworks {
    created: BTreeSet<String>,
    /// Those that it joins as `external`.
    joined: BTreeSet<String>,
}

impl SharedNetworks {
    /// Returns the networks of an app.
    pub fn of(revision: &Revision) -> Self {
        let names = |is_joined: bool| {
            let networks = revision.networks.values().filter(|it| it.shared.is_some() == is_joined);
            networks.map(|network| network.common_name().to_owned()).collect()
        };
        Self { created: names(false), joined: names(true) }
    }
}

/// Returns the indexes of apps in groups: each app comes after those that create a network that it joins. Apps that
/// need one another are in the last group.
pub fn start_order(apps: &[SharedNetworks]) -> Vec<Vec<usize>> {
    let mut creators: BTreeMap<&String, usize> = BTreeMap::new();
    for (index, app) in apps.iter().enumerate() {
        creators.extend(app.created.iter().map(|network| (network, index)));
    }
    let needs = |index: usize| {
        let needed = apps[index].joined.iter().filter_map(|network| creators.get(network).copied());
        needed.filter(|other| *other != index).collect::<BTreeSet<_>>()
    };
    let mut left: BTreeMap<usize, BTreeSet<usize>> =
        (0..apps.len()).map(|index| (index, needs(index))).collect();
    let mut groups = Vec::new();
    while !left.is_empty() {
        let free = left.iter().filter(|(_, needs)| !needs.iter().any(|one| left.contains_key(one)));
        let mut group: Vec<usize> = free.map(|(index, _)| *index).collect();
        if group.is_empty() {
            group = left.keys().copied().collect();
        }
        group.iter().for_each(|index| _ = left.remove(index));
        groups.push(group);
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{NetworkName, NetworkSpec};

    fn app(own: &[&str], external: &[&str]) -> SharedNetworks {
        let mut revision: Revision = crate::testing::revision(1, &[]);
        revision.networks.clear();
        for name in own.iter().chain(external) {
            let shared = external.contains(name).then(|| (*name).to_owned());
            let network =
                NetworkSpec { name: (*name).to_owned(), shared, ..NetworkSpec::default() };
            revision.networks.insert(NetworkName::from(*name), network);
        }
        SharedNetworks::of(&revision)
    }

    #[test]
    fn app_starts_after_the_apps_that_create_its_networks() {
        let proxy = app(&["web"], &[]);
        let database = app(&["data"], &["web"]);
        let photos = app(&["default"], &["web", "data", "elsewhere"]);
        let standalone = app(&["default"], &[]);
        let apps = [photos, database, proxy, standalone.clone()];
        assert_eq!(start_order(&apps), [vec![2, 3], vec![1], vec![0]]);
        let (revision, other) = (app(&["a"], &["b"]), app(&["b"], &["a"]));
        assert_eq!(start_order(&[revision, other, standalone]), [vec![2], vec![0, 1]]);
    }
}
