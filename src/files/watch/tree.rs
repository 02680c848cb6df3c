//! The watched files as they were last seen. Compares them with the disk, so it does not matter how an editor saves a
//! file, or whether notifications were lost. Blocks on the disk, so it needs its own thread.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use super::rules::{Change, Changes, EntryKind, Rule, roots};
use crate::FileError;
use muster_model::is_within;
use muster_os::Stat;
use muster_os::path::with_slashes;

/// Paths that may have changed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DirtyPaths {
    /// The paths that notifications have named.
    pub paths: BTreeSet<PathBuf>,
    /// Whether notifications were lost, so that any path may have changed.
    pub all: bool,
}

/// Identifies the content of an entry without reading it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    kind: EntryKind,
    mode: u32,
    size: u64,
    modified: Option<SystemTime>,
    inode: u64,
}

impl Fingerprint {
    fn of(found: &Metadata) -> Self {
        let Stat { mode, inode, .. } = Stat::of(found);
        if found.is_dir() {
            // The content of a folder changes its size and time.
            return Self { kind: EntryKind::Folder, mode: 0, size: 0, modified: None, inode: 0 };
        }
        let modified = found.modified().ok();
        Self { kind: EntryKind::File, mode, size: found.len(), modified, inode }
    }
}

/// Maximum number of errors to report. If the system runs out of watches, thousands of folders can be affected.
const ERRORS_MAX: usize = 3;

/// Watches folders.
pub trait Observe {
    /// Starts to watch a folder. Called again if the folder may have been replaced.
    ///
    /// # Errors
    ///
    /// If the system cannot watch the folder.
    fn observe(&mut self, folder: &Path) -> Result<(), FileError>;
}

/// The files and folders to which a rule applies.
#[derive(Debug)]
pub struct Tree<O> {
    observer: O,
    rules: Arc<Vec<Rule>>,
    roots: Vec<String>,
    entries: BTreeMap<String, Fingerprint>,
}

/// The result of a comparison.
#[derive(Debug, Default)]
pub struct TreeDiff {
    /// What has changed.
    pub changes: Changes,
    /// Folders that cannot be read or watched.
    pub errors: Vec<FileError>,
}

impl<O: Observe> Tree<O> {
    /// Creates an empty tree. The first comparison finds everything.
    pub fn new(rules: Arc<Vec<Rule>>, observer: O) -> Self {
        let roots = roots(&rules);
        Self { observer, rules, roots, entries: BTreeMap::new() }
    }

    /// Returns the paths of all files.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        let files = self.entries.iter().filter(|(_, print)| print.kind == EntryKind::File);
        files.map(|(path, _)| path.as_str())
    }

    /// Returns what has changed since the last comparison.
    pub fn compare(&mut self, touched: &DirtyPaths) -> TreeDiff {
        let mut found = TreeDiff::default();
        let mut last: Option<String> = None;
        for top in self.scan_roots(touched) {
            // A comparison includes everything inside a folder.
            if last.as_ref().is_none_or(|last| !is_within(&top, last)) {
                self.compare_from(&top, &mut found);
                last = Some(top);
            }
        }
        found.errors.truncate(ERRORS_MAX);
        found
    }

    /// Returns where to compare, sorted by path.
    fn scan_roots(&self, touched: &DirtyPaths) -> Vec<String> {
        if touched.all {
            return self.roots.clone();
        }
        let mut tops = BTreeSet::new();
        for path in touched.paths.iter().filter_map(|path| path.to_str()).map(with_slashes) {
            for root in &self.roots {
                if is_within(&path, root) {
                    tops.insert(path.clone());
                } else if is_within(root, &path) {
                    tops.insert(root.clone());
                }
            }
        }
        let mut tops: Vec<String> = tops.into_iter().collect();
        // `a/b` comes before `a-b`, next to its folder.
        tops.sort_by(|a, b| Path::new(a).cmp(Path::new(b)));
        tops
    }

    fn compare_from(&mut self, top: &str, found: &mut TreeDiff) {
        let mut missing: BTreeSet<String> = self.paths_under(top);
        let mut waiting = vec![top.to_owned()];
        if self.roots.iter().any(|root| root == top) {
            self.observe_parent(top, found);
        }
        while let Some(path) = waiting.pop() {
            let metadata = match fs::symlink_metadata(&path) {
                Ok(metadata) => metadata,
                // It was deleted, maybe together with its folder.
                Err(_) => continue,
            };
            let print = Fingerprint::of(&metadata);
            if print.kind == EntryKind::Folder {
                if self.rules.iter().all(|rule| rule.skips(&path)) {
                    continue;
                }
                match self.open(&path) {
                    Ok(inner) => waiting.extend(inner),
                    Err(error) => found.errors.push(error),
                }
            }
            if !self.rules.iter().any(|rule| rule.applies_to(&path)) {
                continue;
            }
            missing.remove(&path);
            let before = self.entries.insert(path.clone(), print);
            if before != Some(print) {
                let before = before.map(|print| print.kind);
                found.changes.insert(path, Change { before, after: Some(print.kind) });
            }
        }
        for path in missing {
            let before = self.entries.remove(&path).map(|print| print.kind);
            found.changes.insert(path, Change { before, after: None });
        }
    }

    /// Returns the known paths at and inside a path.
    fn paths_under(&self, top: &str) -> BTreeSet<String> {
        let folder = format!("{}/", top.trim_end_matches('/'));
        let inner = self.entries.range(folder.clone()..);
        let inner = inner.take_while(|(path, _)| path.starts_with(&folder));
        let own = self.entries.contains_key(top).then(|| top.to_owned());
        inner.map(|(path, _)| path.clone()).chain(own).collect()
    }

    /// Watches a folder and returns the paths in it. Watching it first ensures that no new file is missed.
    fn open(&mut self, folder: &str) -> Result<Vec<String>, FileError> {
        let failed = |error: io::Error| {
            FileError::user(format!("cannot read folder `{folder}`: {error}"))
                .hint("exclude it with `ignore` in `develop.watch`, or in `.dockerignore`")
        };
        match self.observer.observe(Path::new(folder)) {
            // It was deleted in the meantime.
            Err(_) if !Path::new(folder).exists() => return Ok(Vec::new()),
            watched => watched?,
        }
        let mut paths = Vec::new();
        let entries = match fs::read_dir(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(paths),
            entries => entries.map_err(failed)?,
        };
        for entry in entries {
            let name = entry.map_err(failed)?.file_name();
            // Requests to agents cannot contain paths that are not UTF-8.
            if let Some(name) = name.to_str() {
                paths.push(format!("{}/{name}", folder.trim_end_matches('/')));
            }
        }
        Ok(paths)
    }

    /// Watches the folder that contains a root, or the nearest one that exists. A file that is replaced, or a folder
    /// that appears later, is only noticed there.
    fn observe_parent(&mut self, root: &str, found: &mut TreeDiff) {
        let above = Path::new(root).ancestors().skip(1).find(|folder| folder.is_dir());
        if let Some(folder) = above
            && let Err(error) = self.observer.observe(folder)
        {
            found.errors.push(error);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use serde_json::json;

    use super::*;
    use muster_model::relative_to;

    /// Records the watched folders.
    #[derive(Debug, Default)]
    struct RecordingObserver(BTreeSet<PathBuf>);

    impl Observe for RecordingObserver {
        fn observe(&mut self, folder: &Path) -> Result<(), FileError> {
            self.0.insert(folder.to_owned());
            Ok(())
        }
    }

    struct Project {
        folder: tempfile::TempDir,
        tree: Tree<RecordingObserver>,
    }

    impl Project {
        /// Watches `src` and the file `conf`.
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let path = |name: &str| folder.path().join(name).display().to_string();
            let develop = json!({ "watch": [
                { "path": path("src"), "action": "sync", "target": "/app", "ignore": ["ignored"] },
                { "path": path("conf"), "action": "restart" },
            ]});
            let rules = Rule::read_all(&"web".into(), &develop, None).unwrap();
            let tree = Tree::new(Arc::new(rules), RecordingObserver::default());
            let mut project = Self { folder, tree };
            project.write("src/a/one", "1");
            project.write("src/ignored/x", "x");
            project.write("conf", "1");
            project.all();
            project
        }

        fn write(&self, path: &str, text: &str) {
            let path = self.folder.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        fn path(&self, path: &str) -> PathBuf {
            self.folder.path().join(path)
        }

        fn compare(&mut self, touched: &DirtyPaths) -> Vec<String> {
            let compared = self.tree.compare(touched);
            assert_eq!(compared.errors, []);
            let shown = |kind| match kind {
                None => "-",
                Some(EntryKind::File) => "file",
                Some(EntryKind::Folder) => "folder",
            };
            let changes = compared.changes.into_iter().map(|(path, change)| {
                let path =
                    relative_to(&path, self.folder.path().to_str().unwrap()).unwrap().to_owned();
                format!("{path} {} {}", shown(change.before), shown(change.after))
            });
            changes.collect()
        }

        fn all(&mut self) -> Vec<String> {
            self.compare(&DirtyPaths { all: true, ..DirtyPaths::default() })
        }

        fn touch(&mut self, paths: &[&str]) -> Vec<String> {
            let paths = paths.iter().map(|path| self.path(path)).collect();
            self.compare(&DirtyPaths { paths, all: false })
        }
    }

    #[test]
    fn only_changed_paths_are_reported() {
        let mut project = Project::new();
        assert_eq!(project.touch(&["src/a/one", "conf"]), [""; 0]);
        project.write("src/a/one", "longer");
        project.write("src/ignored/x", "longer");
        project.write("other", "1");
        assert_eq!(
            project.touch(&["src/a/one", "src/ignored/x", "other"]),
            ["src/a/one file file"]
        );
        assert_eq!(project.all(), [""; 0]);
    }

    #[test]
    fn replacement_by_rename_is_a_change() {
        let mut project = Project::new();
        for name in ["src/a/one", "conf"] {
            project.write("new", "2");
            fs::rename(project.path("new"), project.path(name)).unwrap();
            assert_eq!(project.touch(&[name]), [format!("{name} file file")]);
        }
    }

    #[test]
    fn added_and_removed_folders_include_their_contents() {
        let mut project = Project::new();
        project.write("src/b/c/two", "2");
        let new = ["src/b - folder", "src/b/c - folder", "src/b/c/two - file"];
        assert_eq!(project.touch(&["src/b"]), new);
        assert!(project.tree.observer.0.contains(&project.path("src/b/c")));
        assert!(!project.tree.observer.0.contains(&project.path("src/ignored")));
        fs::rename(project.path("src/b"), project.path("src/b-old")).unwrap();
        let moved = [
            "src/b folder -",
            "src/b-old - folder",
            "src/b-old/c - folder",
            "src/b-old/c/two - file",
            "src/b/c folder -",
            "src/b/c/two file -",
        ];
        assert_eq!(project.touch(&["src/b", "src/b-old"]), moved);
        fs::remove_dir_all(project.path("src")).unwrap();
        assert_eq!(project.touch(&["src"]).len(), 6);
        project.write("src/a", "now a file");
        assert_eq!(project.touch(&["src"]), ["src - folder", "src/a - file"]);
    }

    #[test]
    fn rescan_finds_missed_changes_without_following_symlinks() {
        let mut project = Project::new();
        symlink("..", project.path("src/up")).unwrap();
        project.write("src/a/two", "2");
        fs::remove_file(project.path("src/a/one")).unwrap();
        assert_eq!(project.all(), ["src/a/one file -", "src/a/two - file", "src/up - file"]);
    }

    #[test]
    fn missing_root_is_watched_through_its_parent() {
        let mut project = Project::new();
        fs::remove_dir_all(project.path("src")).unwrap();
        project.all();
        assert!(project.tree.observer.0.contains(&project.path("")));
        project.write("src/new", "1");
        // If the entry of a folder changes, notifications name its parent.
        assert_eq!(project.touch(&[""]), ["src - folder", "src/new - file"]);
    }
}
