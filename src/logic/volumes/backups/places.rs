//! Matches the folders of an app with backups that were made under another name: when the project had another path, or
//! was deployed from a laptop instead of a host. `./data` is the same data in all of them.

use std::collections::{BTreeMap, BTreeSet};

use muster_model::{
    Revision, Snapshot, WallSeconds, folder_key, folder_of_key, is_path_name, relative_to,
};

/// An app's current folders, and former folders that still have backups.
pub(super) struct Places<'s> {
    /// Prefix of the volumes that stand in for folders.
    prefix: String,
    /// Each folder by name, with its place in the project, such as `data`.
    folders: BTreeMap<String, Option<String>>,
    /// The times of the first and the last snapshot of each former folder.
    former: BTreeMap<&'s str, (WallSeconds, WallSeconds)>,
}

impl<'s> Places<'s> {
    /// `data` has the keys and names of all volumes and folders of the revision.
    pub(super) fn new<'d>(
        revision: &Revision,
        data: impl Iterator<Item = (&'d String, &'d String)>,
        snapshots: &'s [Snapshot],
    ) -> Self {
        let (prefix, mut folders, mut names) =
            (format!("{}_", revision.app), BTreeMap::new(), BTreeSet::new());
        for (key, name) in data {
            names.insert(name);
            if is_path_name(name) {
                let place = revision.data.folder.as_ref().and_then(|top| relative_to(name, top));
                folders.insert(
                    name.clone(),
                    place.filter(|place| !place.is_empty()).map(str::to_owned),
                );
            } else if let Some(folder) = revision.folder_of_volume(key) {
                folders.insert(name.clone(), folder.strip_prefix("./").map(str::to_owned));
            }
        }
        let mut former = BTreeMap::new();
        for Snapshot { volume, apps, at, .. } in snapshots {
            let is_stand_in = volume.strip_prefix(&prefix).and_then(folder_of_key).is_some();
            let is_folder = is_path_name(volume) || is_stand_in;
            if is_folder && apps.contains(&revision.app) && !names.contains(volume) {
                let (first, last) = former.entry(volume.as_str()).or_insert((*at, *at));
                (*first, *last) = ((*at).min(*first), (*at).max(*last));
            }
        }
        Self { prefix, folders, former }
    }

    /// Returns the name that a folder last had. Returns `None` if two folders that existed at the same time would
    /// match.
    pub(super) fn former_name(&self, name: &str) -> Option<&'s str> {
        let place = self.folders.get(name)?.as_deref()?;
        let mut matching: Vec<_> =
            self.former.iter().filter(|(former, _)| self.place_of(former) == Some(place)).collect();
        matching.sort_by_key(|(_, (_, last))| *last);
        let (newest, (first, _)) = matching.pop()?;
        matching.iter().all(|(_, (_, last))| last < first).then_some(*newest)
    }

    /// Returns one of these folders without a backup, and the backed-up folders that match none, if there are both.
    pub(super) fn unmatched(&self, without: &BTreeSet<String>) -> Option<(String, String)> {
        let is_new = |name: &&String| self.former_name(name).is_none();
        let folder = self.folders.keys().filter(is_new).find(|name| without.contains(*name))?;
        let matched = self.folders.iter().filter(|(name, _)| !is_new(name));
        let matched: BTreeSet<&str> = matched.filter_map(|(_, place)| place.as_deref()).collect();
        let unused = self.former.keys().copied();
        let unused =
            unused.filter(|name| self.place_of(name).is_none_or(|it| !matched.contains(it)));
        let unused: Vec<&str> = unused.collect();
        (!unused.is_empty()).then(|| (folder.clone(), unused.join("`, `")))
    }

    /// Returns the longest place in the project that fits a former name.
    fn place_of(&self, former: &str) -> Option<&str> {
        let fits = |place: &&str| match former.strip_prefix(&self.prefix) {
            Some(key) => key == folder_key(place),
            None => former.strip_suffix(*place).is_some_and(|top| top.ends_with('/')),
        };
        let places = self.folders.values().filter_map(Option::as_deref);
        places.filter(fits).max_by_key(|place| place.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{app, deployment, revision};

    /// Returns the former name of `/new/data`, or else the backups that match nothing.
    fn matched(others: &[&str], backups: &[(&str, u64)]) -> Result<Option<String>, String> {
        let mut shop = revision(1, &[("db", deployment("db", 1))]);
        shop.data.folder = Some("/new".to_owned());
        let names = Vec::from_iter(others.iter().chain(&["/new/data"]).map(|it| (*it).to_owned()));
        let snapshot = |(volume, at): &(&str, u64)| Snapshot {
            id: String::new(),
            at: WallSeconds(*at),
            host: "h1".to_owned(),
            volume: (*volume).to_owned(),
            apps: [app()].into(),
            ..Snapshot::default()
        };
        let snapshots = Vec::from_iter(backups.iter().map(snapshot));
        let places = Places::new(&shop, names.iter().map(|name| (name, name)), &snapshots);
        match places.unmatched(&["/new/data".to_owned()].into()) {
            Some((_, unused)) => Err(unused),
            None => Ok(places.former_name("/new/data").map(str::to_owned)),
        }
    }

    #[test]
    fn folder_is_matched_by_its_place_in_the_project() {
        let found = |name: &str| Ok(Some(name.to_owned()));
        let stand_in = format!("shop_{}", folder_key("data"));
        assert_eq!(matched(&[], &[("/old/data", 1), ("shop_conf", 1)]), found("/old/data"));
        assert_eq!(matched(&[], &[(&stand_in, 1)]), found(&stand_in));
        assert_eq!(matched(&[], &[("/older/data", 1), ("/old/data", 2)]), found("/old/data"));
        let nested = [("/old/data", 1), ("/old/db/data", 1)];
        assert_eq!(matched(&["/new/db/data"], &nested), found("/old/data"));
        assert_eq!(matched(&[], &[("shop_conf", 1)]), Ok(None));
    }

    #[test]
    fn backups_that_match_no_folder_are_named() {
        assert_eq!(matched(&[], &[("/old/userdata", 1)]), Err("/old/userdata".to_owned()));
        let ambiguous = [("/old/data", 1), ("/mnt/data", 1)];
        assert_eq!(matched(&[], &ambiguous), Err("/mnt/data`, `/old/data".to_owned()));
    }
}
