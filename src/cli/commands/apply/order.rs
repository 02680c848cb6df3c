//! In which order apps start that share networks. Pure.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::Revision;

/// Returns the apps in groups: each app comes after those that create a network that it joins as `external`. Apps that
/// need one another are in the last group.
pub(super) fn groups(apps: &[&Revision]) -> Vec<Vec<usize>> {
    let mut creators: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, app) in apps.iter().enumerate() {
        let own = app.networks.values().filter(|network| network.shared.is_none());
        own.for_each(|network| _ = creators.insert(network.common_name(), index));
    }
    let needs = |index: usize| {
        let shared = apps[index].networks.values().filter(|network| network.shared.is_some());
        let needed = shared.filter_map(|network| creators.get(network.common_name()).copied());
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
    use muster_model::{NetworkName, NetworkSpec};

    fn app(own: &[&str], external: &[&str]) -> Revision {
        let mut revision: Revision = muster_model::testing::revision(1, &[]);
        revision.networks.clear();
        for name in own.iter().chain(external) {
            let shared = external.contains(name).then(|| (*name).to_owned());
            let network =
                NetworkSpec { name: (*name).to_owned(), shared, ..NetworkSpec::default() };
            revision.networks.insert(NetworkName::from(*name), network);
        }
        revision
    }

    #[test]
    fn app_starts_after_the_apps_that_create_its_networks() {
        let proxy = app(&["web"], &[]);
        let database = app(&["data"], &["web"]);
        let photos = app(&["default"], &["web", "data", "elsewhere"]);
        let standalone = app(&["default"], &[]);
        let apps = [&photos, &database, &proxy, &standalone];
        assert_eq!(groups(&apps), [vec![2, 3], vec![1], vec![0]]);
        let (revision, other) = (app(&["a"], &["b"]), app(&["b"], &["a"]));
        assert_eq!(groups(&[&revision, &other, &standalone]), [vec![2], vec![0, 1]]);
    }
}
