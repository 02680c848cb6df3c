//! Resolves relative paths. Works on text and does not access the disk.

use std::path::{Component, Path, PathBuf};

use crate::syntax::tree::{Map, Node, Value};
pub(crate) use muster_os::path::clean as clean_path;
use muster_os::path::{named_in, with_slashes};

/// Returns the relative path between two absolute folders; `.` if they are the same.
pub(crate) fn relative(from: &Path, to: &Path) -> PathBuf {
    let common = from.components().zip(to.components()).take_while(|(a, b)| a == b).count();
    let up = from.components().skip(common).map(|_| Component::ParentDir);
    let relative: PathBuf = up.chain(to.components().skip(common)).collect();
    if relative.as_os_str().is_empty() { PathBuf::from(".") } else { relative }
}

/// Returns a path as messages show it: relative to the working directory if it is below.
pub(crate) fn display_name(path: &Path, working: &Path) -> String {
    path.strip_prefix(working).unwrap_or(path).display().to_string()
}

/// Base of the relative paths in a tree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Base<'a> {
    /// The folder. Absolute, unless paths stay relative.
    pub(crate) directory: &'a Path,
    /// Value of `~`.
    pub(crate) home: Option<&'a str>,
}

impl Base<'_> {
    /// Makes a path absolute and normalises it. An absolute path is unchanged.
    pub(crate) fn join(&self, path: &str) -> String {
        let path = named_in(&self.directory.to_string_lossy(), path);
        let path = match (path.strip_prefix('~'), self.home) {
            (Some(rest), Some(home)) if rest.is_empty() || rest.starts_with('/') => {
                with_slashes(home) + rest
            }
            _ => path,
        };
        if path.starts_with('/') || is_windows_path(&path) {
            return path;
        }
        clean_path(&format!("{}/{path}", self.directory.display()))
    }

    /// Like [`Self::join`], as a `PathBuf`.
    pub(crate) fn path(&self, path: &str) -> PathBuf {
        PathBuf::from(self.join(path))
    }

    /// Makes all paths of a canonical project tree absolute.
    pub(crate) fn resolve(&self, tree: &mut Node) {
        for section in ["services", "jobs"] {
            each(tree.get_mut(section), &mut |service| self.service(service));
        }
        for section in ["configs", "secrets"] {
            each(tree.get_mut(section), &mut |object| self.field(object, "file"));
        }
        each(tree.get_mut("volumes"), &mut |volume| self.volume(volume));
    }

    fn service(&self, service: &mut Node) {
        if let Some(build) = service.get_mut("build") {
            self.build(build);
        }
        each_item(service.get_mut("env_file"), &mut |file| self.field(file, "path"));
        each_item(service.get_mut("label_file"), &mut |file| self.text(file));
        if let Some(extends) = service.get_mut("extends") {
            self.field(extends, "file");
        }
        each_item(service.get_mut("volumes"), &mut |mount| {
            let bind = mount.get("type").and_then(Node::as_text) == Some("bind");
            if bind {
                self.field(mount, "source");
            }
        });
        if let Some(develop) = service.get_mut("develop") {
            each_item(develop.get_mut("watch"), &mut |rule| self.field(rule, "path"));
        }
    }

    fn build(&self, build: &mut Node) {
        if let Some(value) = build.get_mut("context") {
            self.context(value);
        }
        each(build.get_mut("additional_contexts"), &mut |context| self.context(context));
        each_item(build.get_mut("ssh"), &mut |key| {
            if let Some((id, path)) = key.as_text().and_then(|text| text.split_once('=')) {
                *key = Node::text(format!("{id}={}", self.join(path)), key.span);
            }
        });
    }

    /// Resolves a build context, unless it is a URL or another service.
    fn context(&self, node: &mut Node) {
        const REMOTE_PREFIXES: [&str; 4] = ["service:", "github.com/", "git@", "docker-image:"];
        let Some(text) = node.as_text() else { return };
        let remote =
            text.contains("://") || REMOTE_PREFIXES.iter().any(|prefix| text.starts_with(prefix));
        if !remote {
            self.text(node);
        }
    }

    /// Resolves the path of a local volume that is a bind mount.
    fn volume(&self, volume: &mut Node) {
        let local = volume.get("driver").and_then(Node::as_text) == Some("local");
        let Some(options) = volume.get_mut("driver_opts") else { return };
        let bind = options.get("o").and_then(Node::as_text) == Some("bind");
        if local && bind {
            self.field(options, "device");
        }
    }

    fn field(&self, node: &mut Node, key: &str) {
        if let Some(value) = node.get_mut(key) {
            self.text(value);
        }
    }

    fn text(&self, node: &mut Node) {
        if let Some(text) = node.as_text().filter(|text| !text.is_empty()) {
            let joined = self.join(text);
            *node = Node { tag: node.tag, ..Node::text(joined, node.span) };
        }
    }
}

/// Returns true for `C:\x`, `C:/x` and `\\host\x`.
fn is_windows_path(path: &str) -> bool {
    let bytes = path.as_bytes();
    let drive = bytes.len() > 2
        && bytes[0].is_ascii_alphabetic()
        && bytes[1] == b':'
        && matches!(bytes[2], b'\\' | b'/');
    drive || path.starts_with("\\\\")
}

fn each(node: Option<&mut Node>, visit: &mut dyn FnMut(&mut Node)) {
    for entry in node.and_then(Node::as_map_mut).into_iter().flat_map(Map::values_mut) {
        visit(&mut entry.value);
    }
}

fn each_item(node: Option<&mut Node>, visit: &mut dyn FnMut(&mut Node)) {
    if let Some(Value::List(items)) = node.map(|node| &mut node.value) {
        items.iter_mut().for_each(visit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_paths_between_folders() {
        for (from, to, expected) in [
            ("/p", "/p", "."),
            ("/p", "/p/q/r", "q/r"),
            ("/p/q", "/p", ".."),
            ("/p/q", "/r", "../../r"),
        ] {
            assert_eq!(relative(Path::new(from), Path::new(to)), Path::new(expected));
        }
        let base = Base { directory: Path::new("."), home: None };
        assert_eq!(base.join("./a"), "a");
    }

    #[test]
    fn paths_become_absolute() {
        let base = Base { directory: Path::new("/p/q"), home: Some("/home/me") };
        for (path, expected) in [
            (".", "/p/q"),
            ("./a/../b", "/p/q/b"),
            ("../x/", "/p/x"),
            ("/abs/./x", "/abs/./x"),
            ("~/x", "/home/me/x"),
            ("~", "/home/me"),
            ("~x", "/p/q/~x"),
            ("C:\\x", "C:\\x"),
            ("\\\\.\\pipe\\x", "\\\\.\\pipe\\x"),
        ] {
            assert_eq!(base.join(path), expected, "{path}");
        }
    }
}
