//! Finds the keys that a file uses, with their locations and rows. Pure.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};

use super::table::{self, join};
use super::verdict::{AppliedBy, Row};
use crate::used_objects::UsedObjects;
use muster_compose::{Loaded, Location};

/// A key in the file.
#[derive(Debug, Clone, Copy)]
pub(super) struct UsedKey<'a> {
    /// Length of the path up to the key that has a row.
    length: usize,
    /// Path of the key in the service or other object.
    root: &'a str,
    /// The key's location.
    pub(super) location: &'a Location,
    /// The key's row; `None` for an object without keys.
    pub(super) row: Option<&'static Row>,
}

/// Returns every key in the file, in any order. A short form counts as one key: `"80:80"` is
/// `ports`.
pub(super) fn used_keys(loaded: &Loaded) -> Vec<(String, UsedKey<'_>)> {
    let names = Names::of(loaded);
    let mut by_place: BTreeMap<(&Location, &str), (String, UsedKey<'_>)> = BTreeMap::new();
    for (path, location) in &loaded.locations {
        let Some(key) = names.find(loaded, path, location) else { continue };
        let bare = without_indices(&path[..key.length]);
        // With an anchor, one location can have keys of several services.
        match by_place.entry((location, key.root)) {
            Entry::Occupied(mut slot) => {
                let shown = &mut slot.get_mut().0;
                shown.truncate(common_prefix_len(shown, &bare));
            }
            Entry::Vacant(slot) => {
                slot.insert((bare, key));
            }
        }
    }
    let mut seen = HashSet::new();
    by_place.into_values().filter(|(path, _)| seen.insert(path.clone())).collect()
}

/// Finds locations by key path, with or without list indices.
#[derive(Debug)]
pub struct LocationIndex<'a> {
    exact: &'a BTreeMap<String, Location>,
    /// First location of each path that contains a list.
    in_lists: HashMap<String, &'a Location>,
    /// Lengths of the indexed paths, so that the parents of a long path need no hashing.
    lengths: HashSet<usize>,
}

impl<'a> LocationIndex<'a> {
    /// Indexes the locations of a file.
    pub fn of(loaded: &'a Loaded) -> Self {
        let mut in_lists: HashMap<String, &Location> = HashMap::new();
        for (path, location) in &loaded.locations {
            if path.contains('[') {
                let first = in_lists.entry(without_indices(path)).or_insert(location);
                *first = (*first).min(location);
            }
        }
        let lengths = in_lists.keys().map(String::len).collect();
        Self { exact: &loaded.locations, in_lists, lengths }
    }

    /// Returns true if exactly this path is in a Compose file.
    pub fn is_written(&self, path: &str) -> bool {
        self.exact.contains_key(path)
    }

    /// Returns the location of a path, or of its closest parent in the file.
    pub fn find(&self, path: &str) -> Option<&'a Location> {
        let mut path = path;
        loop {
            let in_list = || self.lengths.get(&path.len()).and_then(|_| self.in_lists.get(path));
            let found = self.exact.get(path).or_else(|| in_list().copied());
            if found.is_some() {
                return found;
            }
            path = &path[..path.rfind(['.', '['])?];
        }
    }
}

/// Names from the file, which can contain dots.
struct Names<'a> {
    all: HashSet<&'a str>,
    /// The lengths of the names. Hashing every prefix of a long label would take quadratic time.
    lengths: HashSet<usize>,
    in_use: UsedObjects,
}

impl<'a> Names<'a> {
    fn of(loaded: &'a Loaded) -> Self {
        let project = &loaded.project;
        let services = project.all_services().map(|(name, _)| name);
        let files = project.configs.keys().chain(project.secrets.keys());
        let jobs = project.jobs.keys();
        let others = project.networks.keys().chain(project.volumes.keys()).chain(files);
        let all: HashSet<&str> = services.chain(jobs).chain(others).map(String::as_str).collect();
        let lengths = all.iter().map(|name| name.len()).collect();
        Self { all, lengths, in_use: UsedObjects::of(project) }
    }

    /// Returns the key for a path. `None` for extensions, for parts of a key without their own row,
    /// and for objects that are not in use.
    fn find(
        &self,
        loaded: &'a Loaded,
        path: &'a str,
        location: &'a Location,
    ) -> Option<UsedKey<'a>> {
        let mut pattern = String::new();
        let (mut at, mut depth, mut root) = (0, 0, path);
        while at < path.len() {
            let chosen = join(&pattern, "*");
            let is_chosen = !pattern.is_empty() && table::has_children(&chosen);
            let name = if is_chosen { self.name(&path[at..]) } else { segment(&path[at..]) };
            if name.starts_with("x-") || (at > 0 && !self.is_active(loaded, &pattern, name)) {
                return None;
            }
            at += name.len();
            depth += 1;
            if depth == 3 {
                root = path[..at].split('[').next().unwrap_or(path);
            }
            pattern = if is_chosen { chosen } else { join(&pattern, &without_indices(name)) };
            let row = table::row(&pattern).filter(|row| row.cluster.by != AppliedBy::Parts);
            if row.is_some() || !table::has_children(&pattern) {
                let is_known = row.is_some() || pattern.ends_with(".*");
                return is_known.then_some(UsedKey { length: at, root, location, row });
            }
            at += usize::from(at < path.len());
        }
        // The keys below this key are reported instead.
        let below = |sign: char| {
            let start = format!("{path}{sign}");
            let mut after = loaded.locations.range(start.clone()..);
            after.next().is_some_and(|(next, _)| next.starts_with(&start))
        };
        let is_leaf = !below('.') && !below('[');
        is_leaf.then_some(UsedKey { length: path.len(), root, location, row: None })
    }

    /// Returns the longest known name at the start of the text, or its first segment.
    fn name<'t>(&self, text: &'t str) -> &'t str {
        let ends = text.match_indices('.').map(|(at, _)| at).chain([text.len()]);
        let ends = ends.filter(|end| self.lengths.contains(end));
        let mut known = ends.map(|end| &text[..end]).filter(|name| self.all.contains(name));
        known.next_back().unwrap_or_else(|| segment(text))
    }

    /// Returns true if an entry of a section is enabled or in use.
    fn is_active(&self, loaded: &Loaded, section: &str, name: &str) -> bool {
        match section {
            "services" => loaded.project.services.contains_key(name),
            "networks" | "volumes" | "configs" | "secrets" => self.in_use.contains(section, name),
            _ => true,
        }
    }
}

fn segment(path: &str) -> &str {
    path.split('.').next().unwrap_or(path)
}

/// Removes indices: `services.web.ports[0].target` becomes `services.web.ports.target`.
fn without_indices(path: &str) -> String {
    let mut bare = String::with_capacity(path.len());
    for part in path.split_inclusive(']') {
        let is_index = |inside: &str| inside.bytes().all(|byte| byte.is_ascii_digit());
        match part.strip_suffix(']').and_then(|part| part.rsplit_once('[')) {
            Some((before, inside)) if is_index(inside) => bare.push_str(before),
            Some(_) | None => bare.push_str(part),
        }
    }
    bare
}

/// Returns the length of the common path.
fn common_prefix_len(one: &str, other: &str) -> usize {
    let mut length = 0;
    for (a, b) in one.split('.').zip(other.split('.')) {
        if a != b {
            break;
        }
        length += a.len() + usize::from(length > 0);
    }
    length
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_indices_strips_only_indices() {
        assert_eq!(without_indices("services.web.ports[0].target"), "services.web.ports.target");
        assert_eq!(without_indices("a[12][3].b[x]"), "a.b[x]");
        assert_eq!(without_indices("a.b"), "a.b");
    }

    #[test]
    fn common_prefix_counts_whole_segments() {
        let cases = [("a.b.c", "a.b.d", "a.b"), ("a.bc", "a.bd", "a"), ("a.b", "a.b", "a.b")];
        for (one, other, expected) in cases {
            assert_eq!(&one[..common_prefix_len(one, other)], expected);
        }
    }
}
