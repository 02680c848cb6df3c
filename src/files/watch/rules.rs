//! The rules of `develop.watch`: which services a change affects, and what to do about it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use crate::FileError;
use crate::context::ignore::Ignore;
use muster_model::{Hook, ServiceName, clean_path, is_within, relative_to};
use muster_translate::ComposeHook;

/// What a rule does after a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum Action {
    /// Builds the image and replaces the containers.
    #[serde(rename = "rebuild")]
    Rebuild,
    /// Restarts the containers.
    #[serde(rename = "restart")]
    Restart,
    /// Copies the files into the containers.
    #[serde(rename = "sync")]
    Sync,
    /// Copies the files, then restarts the containers.
    #[serde(rename = "sync+restart")]
    SyncRestart,
    /// Copies the files, then runs a command in the containers.
    #[serde(rename = "sync+exec")]
    SyncExec,
}

impl Action {
    /// Returns true if changed files are copied into the containers.
    pub fn syncs(self) -> bool {
        match self {
            Self::Sync | Self::SyncRestart | Self::SyncExec => true,
            Self::Rebuild | Self::Restart => false,
        }
    }
}

/// A rule as in the Compose file.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct RawRule {
    path: String,
    action: Option<Action>,
    target: String,
    exec: Option<ComposeHook>,
    ignore: Patterns,
    include: Patterns,
    initial_sync: bool,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Patterns {
    One(String),
    Some(Vec<String>),
}

impl Default for Patterns {
    fn default() -> Self {
        Self::Some(Vec::new())
    }
}

impl Patterns {
    fn lines(&self) -> String {
        match self {
            Self::One(pattern) => pattern.clone(),
            Self::Some(patterns) => patterns.join("\n"),
        }
    }
}

/// The build context of a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BuildFolder {
    /// Its absolute path; `None` for a remote context.
    pub path: Option<String>,
    /// The patterns in its `.dockerignore`.
    pub ignore: Ignore,
}

impl BuildFolder {
    fn ignores(&self, path: &str) -> bool {
        self.relative_path(path).is_some_and(|inner| self.ignore.ignores(inner))
    }

    fn relative_path<'p>(&self, path: &'p str) -> Option<&'p str> {
        relative_to(path, self.path.as_ref()?)
    }
}

/// One item of `develop.watch`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    /// The service that it belongs to.
    pub service: ServiceName,
    /// Absolute path of the watched file or folder.
    pub path: String,
    /// What to do after a change.
    pub action: Action,
    /// Absolute path in the containers. Only for rules that copy files.
    pub target: String,
    /// The command of [`Action::SyncExec`].
    pub hook: Option<Hook>,
    /// Whether to copy all files at the start.
    pub initial_sync: bool,
    /// Only these paths, if there are any.
    include: Option<Ignore>,
    ignore: Ignore,
    build: Option<BuildFolder>,
}

impl Rule {
    /// Reads the rules of a service. `develop` is the value of that key.
    ///
    /// # Errors
    ///
    /// If a rule is invalid.
    pub fn read_all(
        service: &ServiceName,
        develop: &Value,
        build: Option<&BuildFolder>,
    ) -> Result<Vec<Self>, FileError> {
        let rules = develop.get("watch").and_then(Value::as_array);
        rules.into_iter().flatten().map(|rule| Self::read(service, rule, build)).collect()
    }

    fn read(
        service: &ServiceName,
        rule: &Value,
        build: Option<&BuildFolder>,
    ) -> Result<Self, FileError> {
        let invalid = |reason: &str| {
            FileError::user(format!("invalid rule in `services.{service}.develop.watch`: {reason}"))
        };
        let raw: RawRule =
            serde_json::from_value(rule.clone()).map_err(|error| invalid(&error.to_string()))?;
        let RawRule { path, action, target, exec, ignore, include, initial_sync } = raw;
        let action = action.ok_or_else(|| invalid("`action` is missing"))?;
        let hook = exec.and_then(ComposeHook::hook).filter(|_| action == Action::SyncExec);
        if action == Action::SyncExec && hook.is_none() {
            return Err(invalid("`sync+exec` has no command").hint("add `exec.command`"));
        }
        if action.syncs() && target.is_empty() {
            return Err(invalid(&format!("`{path}` has no target")).hint("add `target`"));
        }
        if action == Action::Rebuild && build.is_none() {
            return Err(invalid("the service has no `build`, so it cannot be rebuilt")
                .hint("add `build`, or use the action `restart`"));
        }
        let patterns = |key: &str, patterns: &Patterns| {
            let parsed = Ignore::parse(&patterns.lines());
            parsed.map_err(|(_, reason)| invalid(&format!("invalid pattern in `{key}`: {reason}")))
        };
        let has_include = !include.lines().is_empty();
        Ok(Self {
            service: service.clone(),
            path: clean_path(&path),
            action,
            target: clean_path(&format!("/{target}")),
            hook,
            initial_sync: initial_sync && action.syncs(),
            include: has_include.then(|| patterns("include", &include)).transpose()?,
            ignore: patterns("ignore", &ignore)?,
            build: build.cloned(),
        })
    }

    /// Returns true if the rule applies to this file or folder.
    pub fn applies_to(&self, path: &str) -> bool {
        let Some(inner) = relative_to(path, &self.path) else { return false };
        // If the rule names a single file, patterns do not apply to it.
        let included = self.include.as_ref().is_none_or(|include| include.ignores(inner));
        inner.is_empty() || included && !self.ignores(path, inner)
    }

    /// Returns true if the rule applies to nothing in this folder.
    pub fn skips(&self, folder: &str) -> bool {
        let Some(inner) = relative_to(folder, &self.path) else {
            // The watched path may be inside this folder.
            return !is_within(&self.path, folder);
        };
        // An exception (`!`) may include something in an ignored folder.
        let build = self.build.as_ref().filter(|build| !build.ignore.has_exceptions());
        let by_rule = !self.ignore.has_exceptions() && self.ignore.ignores(inner);
        let is_ignored = inner.split('/').any(is_temporary)
            || by_rule
            || build.is_some_and(|build| build.ignores(folder));
        !inner.is_empty() && is_ignored
    }

    fn ignores(&self, path: &str, inner: &str) -> bool {
        inner.split('/').any(is_temporary)
            || self.ignore.ignores(inner)
            || self.build.as_ref().is_some_and(|build| build.ignores(path))
    }

    /// Returns true if a build of the image reads this path.
    pub fn is_built(&self, path: &str) -> bool {
        self.build.as_ref().is_some_and(|build| build.relative_path(path).is_some())
    }

    /// Returns the path in the containers for a path on this machine to which the rule applies.
    fn target_of(&self, path: &str) -> String {
        match relative_to(path, &self.path) {
            Some("") | None => self.target.clone(),
            Some(inner) => clean_path(&format!("{}/{inner}", self.target)),
        }
    }
}

/// Returns true for names that are never watched: version control, and temporary files of JetBrains IDEs, Emacs and
/// Vim.
fn is_temporary(name: &str) -> bool {
    let swap = || [".swp", ".swo", ".swn", ".swx"].iter().any(|end| name.ends_with(end));
    [".git", ".idea", "4913"].contains(&name)
        || name.ends_with('~')
        || name.ends_with("___jb_old___")
        || name.ends_with("___jb_tmp___")
        || name.starts_with(".#")
        || name.len() > 1 && name.starts_with('#') && name.ends_with('#')
        || name.starts_with('.') && swap()
}

/// Type of an entry. Links count as files, because they are not followed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EntryKind {
    /// A file or link.
    File,
    /// A folder.
    Folder,
}

/// A changed path: what was there, and what is there now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// `None` if it is new.
    pub before: Option<EntryKind>,
    /// `None` if it was removed.
    pub after: Option<EntryKind>,
}

/// Changes by path on this machine.
pub type Changes = BTreeMap<String, Change>;

/// A change to copy into the containers of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileCopy {
    /// Path on this machine.
    pub source: String,
    /// Path in the containers.
    pub target: String,
    /// What has happened to it.
    pub change: Change,
    /// Index of the rule.
    pub rule: usize,
}

/// The work to do for one service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Work {
    /// Files to copy or remove.
    pub copies: Vec<FileCopy>,
    /// Whether to restart its containers, regardless of copies.
    pub restart: bool,
    /// Whether to rebuild the image.
    pub rebuild: bool,
}

/// Returns the work that changes require, by service.
pub fn plan_work(rules: &[Rule], changes: &Changes) -> BTreeMap<ServiceName, Work> {
    let mut all: BTreeMap<ServiceName, Work> = BTreeMap::new();
    for (source, change) in changes {
        let is_file = [change.before, change.after].contains(&Some(EntryKind::File));
        // The watched folder itself is the target, which the image may contain already.
        let concerns = |rule: &Rule| rule.applies_to(source) && (is_file || rule.path != *source);
        for (index, rule) in rules.iter().enumerate().filter(|(_, rule)| concerns(rule)) {
            let work = all.entry(rule.service.clone()).or_default();
            match rule.action {
                Action::Rebuild => work.rebuild = true,
                Action::Restart => work.restart = true,
                Action::Sync | Action::SyncRestart | Action::SyncExec => {
                    work.copies.push(FileCopy {
                        source: source.clone(),
                        target: rule.target_of(source),
                        change: *change,
                        rule: index,
                    });
                }
            }
        }
    }
    all
}

/// Returns the copies of all `files` for the rules with `initial_sync`.
pub fn initial_sync<'f>(
    rules: &[Rule],
    files: impl Iterator<Item = &'f str>,
) -> BTreeMap<ServiceName, Work> {
    // The containers may have older versions.
    let change = Change { before: Some(EntryKind::File), after: Some(EntryKind::File) };
    let changes = files.map(|file| (file.to_owned(), change)).collect();
    let mut all = plan_work(rules, &changes);
    for work in all.values_mut() {
        work.copies.retain(|copy| rules[copy.rule].initial_sync);
        (work.restart, work.rebuild) = (false, false);
    }
    all.retain(|_, work| !work.copies.is_empty());
    all
}

/// Returns the paths to watch, without those inside others.
pub fn roots(rules: &[Rule]) -> Vec<String> {
    let all: BTreeSet<&str> = rules.iter().map(|rule| rule.path.as_str()).collect();
    let inside = |path: &str| all.iter().any(|one| *one != path && is_within(path, one));
    all.iter().filter(|path| !inside(path)).map(|path| (*path).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn rules(watch: Value) -> Result<Vec<Rule>, String> {
        let ignore = Ignore::parse("secret\n*.log\n!keep.log").unwrap();
        let build = BuildFolder { path: Some("/shop/web".to_owned()), ignore };
        let rules = Rule::read_all(&"web".into(), &json!({ "watch": watch }), Some(&build));
        rules.map_err(|error| error.to_string())
    }

    /// Checks the targets and actions for a change of a path.
    #[track_caller]
    fn check(watch: &Value, path: &str, expected: &str) {
        let rules = rules(watch.clone()).unwrap();
        let change = Change { before: None, after: Some(EntryKind::File) };
        let work = plan_work(&rules, &BTreeMap::from([(path.to_owned(), change)]));
        let summaries = work.values().map(|work| {
            let mut parts: Vec<_> = work.copies.iter().map(|copy| copy.target.clone()).collect();
            parts.extend(work.restart.then(|| "restart".to_owned()));
            parts.extend(work.rebuild.then(|| "rebuild".to_owned()));
            parts.join(" ")
        });
        assert_eq!(summaries.collect::<Vec<_>>().join("; "), expected, "{path}");
    }

    #[test]
    fn file_maps_to_its_path_under_the_target() {
        let rule = json!([{ "path": "/shop/web/src", "action": "sync", "target": "/app/src/" }]);
        check(&rule, "/shop/web/src/a/b.py", "/app/src/a/b.py");
        check(&rule, "/shop/web/srcs/a.py", "");
        check(&rule, "/shop/web/a.py", "");
        let file =
            json!([{ "path": "/shop/web/conf", "action": "sync+restart", "target": "etc/c" }]);
        check(&file, "/shop/web/conf", "/etc/c");
        check(&file, "/shop/web/confx", "");
    }

    #[test]
    fn all_matching_rules_apply() {
        let watch = json!([
            { "path": "/shop/web", "action": "sync", "target": "/app" },
            { "path": "/shop/web/package.json", "action": "rebuild" },
            { "path": "/shop/web/conf", "action": "restart" },
        ]);
        check(&watch, "/shop/web/package.json", "/app/package.json rebuild");
        check(&watch, "/shop/web/conf/a", "/app/conf/a restart");
        check(&watch, "/shop/web/a", "/app/a");
    }

    #[test]
    fn patterns_limit_a_rule() {
        let watch = json!([{
            "path": "/shop/web/src", "action": "sync", "target": "/app",
            "include": ["**/*.py", "**/*.log"], "ignore": ["node_modules/", "test_*"],
        }]);
        check(&watch, "/shop/web/src/a.py", "/app/a.py");
        check(&watch, "/shop/web/src/a.js", "");
        check(&watch, "/shop/web/src/node_modules/a.py", "");
        check(&watch, "/shop/web/src/test_a.py", "");
        check(&watch, "/shop/web/src/x/test_a.py", "/app/x/test_a.py");
    }

    #[test]
    fn dockerignored_and_temporary_files_are_ignored() {
        let watch = json!([{ "path": "/shop/web", "action": "sync", "target": "/app" }]);
        check(&watch, "/shop/web/secret/key", "");
        check(&watch, "/shop/web/a.log", "");
        check(&watch, "/shop/web/keep.log", "/app/keep.log");
        check(&watch, "/shop/web/.git/index", "");
        check(&watch, "/shop/web/.gitignore", "/app/.gitignore");
        check(&watch, "/shop/web/a/.b.py.swp", "");
        check(&watch, "/shop/web/a/b.py~", "");
        check(&watch, "/shop/web/a/4913", "");
        check(&watch, "/shop/web/a/.#b.py", "");
        check(&watch, "/shop/web/.idea/workspace.xml", "");
    }

    #[test]
    fn folder_is_skipped_if_nothing_in_it_can_match() {
        let rule = |path: &str, ignore: &str| {
            let rule = json!({ "path": path, "action": "restart", "ignore": ignore });
            rules(json!([rule])).unwrap().remove(0)
        };
        let api = rule("/shop/api", "node_modules");
        assert!(api.skips("/shop/api/node_modules") && api.skips("/shop/api/x/.git"));
        assert!(!api.skips("/shop/api") && !api.skips("/shop") && !api.skips("/shop/api/x"));
        assert!(api.skips("/shop/web"));
        // The `.dockerignore` of the build has an exception.
        let web = rule("/shop/web", "cache");
        assert!(web.skips("/shop/web/cache") && !web.skips("/shop/web/secret"));
        assert!(!rule("/shop/web", "cache\n!cache/kept").skips("/shop/web/cache"));
    }

    #[test]
    fn invalid_rule_is_an_error() {
        for (rule, message) in [
            (json!({ "path": "/a", "action": "sync+exec", "target": "/a" }), "has no command"),
            (json!({ "path": "/a", "action": "sync" }), "has no target"),
            (json!({ "path": "/a", "action": "restart", "ignore": ["["] }), "invalid pattern"),
        ] {
            let error = rules(json!([rule])).unwrap_err();
            assert!(
                error.contains("services.web.develop.watch") && error.contains(message),
                "{error}"
            );
        }
        let rebuild = json!({ "watch": [{ "path": "/a", "action": "rebuild" }] });
        let error = Rule::read_all(&"web".into(), &rebuild, None).unwrap_err();
        assert!(error.to_string().contains("no `build`"), "{error}");
    }

    #[test]
    fn initial_sync_is_opt_in_per_rule() {
        let rules = rules(json!([
            { "path": "/shop/web/a", "action": "sync", "target": "/a", "initial_sync": true },
            { "path": "/shop/web", "action": "sync", "target": "/all" },
            { "path": "/shop/web", "action": "rebuild" },
        ]));
        let all = initial_sync(&rules.unwrap(), ["/shop/web/a/x", "/shop/web/b"].into_iter());
        let work = &all[&ServiceName::new("web")];
        let targets: Vec<&str> = work.copies.iter().map(|copy| copy.target.as_str()).collect();
        assert_eq!((targets.as_slice(), work.rebuild), (&["/a/x"][..], false));
    }

    #[test]
    fn nested_roots_are_dropped() {
        let rule = |path: &str| json!({ "path": path, "action": "restart" });
        let rules = rules(json!([rule("/a/b"), rule("/a"), rule("/ab"), rule("/a")])).unwrap();
        assert_eq!(roots(&rules), ["/a", "/ab"]);
    }

    proptest! {
        #[test]
        fn skipped_folder_contains_no_matching_path(
            ignore in proptest::collection::vec("(!)?(\\*\\*/)?[ab*](/[ab*])?", 0..4),
            inner in proptest::collection::vec("[abc]", 1..5),
            depth in 0_usize..5,
        ) {
            let watch = json!([
                { "path": "/p", "action": "sync", "target": "/t", "ignore": ignore },
            ]);
            let rule = Rule { build: None, ..rules(watch).unwrap()[0].clone() };
            let folder = format!("/p/{}", inner[..depth.min(inner.len())].join("/"));
            let path = format!("/p/{}", inner.join("/"));
            if rule.skips(&clean_path(&folder)) {
                prop_assert!(!rule.applies_to(&path), "{} in {}", path, folder);
            }
        }

        #[test]
        fn distinct_sources_have_distinct_targets(
            one in "/p(/[ab.]{1,3}){0,3}",
            other in "/p(/[ab.]{1,3}){0,3}",
        ) {
            let (one, other) = (clean_path(&one), clean_path(&other));
            prop_assume!(is_within(&one, "/p") && is_within(&other, "/p"));
            let watch = json!([{ "path": "/p", "action": "sync", "target": "/t" }]);
            let rule = &rules(watch).unwrap()[0];
            prop_assert_eq!(rule.target_of(&one) == rule.target_of(&other), one == other);
            prop_assert!(is_within(&rule.target_of(&one), "/t"));
        }
    }
}
