//! Placement groups: services that have to run on the same host because they share local data, directly or through
//! other services. Pure. Does not decide where the data is or which host is best.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::{LocalData, ServiceName};

/// Services that have to run on the same host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group<'a> {
    /// Sorted by name. A service that shares nothing forms its own group.
    pub(crate) services: Vec<&'a ServiceName>,
    /// All local data that they mount.
    pub(crate) data: BTreeSet<LocalData>,
}

/// Groups services by the data that each mounts. Omits services that mount none.
pub(crate) fn groups<'a>(
    mounted: &BTreeMap<&'a ServiceName, BTreeSet<LocalData>>,
) -> Vec<Group<'a>> {
    let services: Vec<(&'a ServiceName, &BTreeSet<LocalData>)> = mounted
        .iter()
        .filter(|(_, data)| !data.is_empty())
        .map(|(name, data)| (*name, data))
        .collect();
    let mut sets = DisjointSets((0..services.len()).collect());
    // The first service that mounts each volume or path.
    let mut first: BTreeMap<&str, usize> = BTreeMap::new();
    for (index, (_, data)) in services.iter().enumerate() {
        for one in *data {
            for name in [Some(one.name.as_str()), one.path.as_deref()].into_iter().flatten() {
                sets.join(*first.entry(name).or_insert(index), index);
            }
        }
    }
    for (index, (_, data)) in services.iter().enumerate() {
        for path in data.iter().filter_map(|data| data.path.as_deref()) {
            // Mounting a folder includes everything that others mount below it.
            let folders = path.match_indices('/').map(|(end, _)| &path[..end]);
            for other in folders.filter_map(|folder| first.get(folder)) {
                sets.join(*other, index);
            }
        }
    }
    let mut groups: BTreeMap<usize, Group<'a>> = BTreeMap::new();
    for (index, (service, data)) in services.iter().enumerate() {
        let empty = || Group { services: Vec::new(), data: BTreeSet::new() };
        let group = groups.entry(sets.find(index)).or_insert_with(empty);
        group.services.push(service);
        group.data.extend(data.iter().cloned());
    }
    groups.into_values().collect()
}

/// Disjoint sets of numbers, each identified by its lowest element.
struct DisjointSets(Vec<usize>);

impl DisjointSets {
    fn find(&mut self, mut one: usize) -> usize {
        while self.0[one] != one {
            self.0[one] = self.0[self.0[one]];
            one = self.0[one];
        }
        one
    }

    fn join(&mut self, one: usize, other: usize) {
        let (one, other) = (self.find(one), self.find(other));
        self.0[one.max(other)] = one.min(other);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::DataOrigin;

    /// Parses lines such as `web: static /srv/site`. Returns the groups as `app web`.
    #[track_caller]
    fn check(services: &[(&str, &[&str])], expected: &[&str]) {
        let names: Vec<ServiceName> = services.iter().map(|(name, _)| (*name).into()).collect();
        let data = services.iter().map(|(_, data)| {
            let one = |name: &&str| LocalData {
                name: (*name).to_owned(),
                path: name.starts_with('/').then(|| (*name).to_owned()),
                begins: DataOrigin::Anywhere,
            };
            data.iter().map(one).collect()
        });
        let found = groups(&names.iter().zip(data).collect());
        let found = found.iter().map(|group| {
            let names = group.services.iter().map(|name| name.as_str());
            names.collect::<Vec<_>>().join(" ")
        });
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn services_are_grouped_transitively_by_shared_data() {
        check(&[("a", &[]), ("b", &["x"])], &["b"]);
        check(&[("a", &["x"]), ("b", &["y"]), ("c", &["x"])], &["a c", "b"]);
        check(&[("a", &["x"]), ("b", &["y"]), ("c", &["x", "y"])], &["a b c"]);
        check(
            &[("a", &["v"]), ("b", &["w"]), ("c", &["x", "v"]), ("d", &["w", "x"])],
            &["a b c d"],
        );
    }

    #[test]
    fn nested_paths_are_shared_except_for_the_root() {
        check(&[("a", &["/srv/a/b"]), ("b", &["/srv/a"]), ("c", &["/srv/ab"])], &["a b", "c"]);
        check(&[("a", &["/srv/a/b"]), ("b", &["/srv/a/c"])], &["a", "b"]);
        check(&[("a", &["/"]), ("b", &["/srv/a"]), ("c", &["/"])], &["a c", "b"]);
    }
}
