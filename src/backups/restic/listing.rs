//! Paths in a snapshot, and the output of `restic ls`. Pure.

use jiff::Timestamp;
use serde::Deserialize;

use muster_api::{ApiError, VolumeContent, VolumeEntry, VolumeEntryKind};

/// Maximum number of entries in a listing.
const ENTRIES_MAX: usize = 50_000;
/// Maximum length of a path in bytes, as in Linux.
const PATH_MAX: usize = 4096;

/// A path in a volume that does not lead out of it. Empty for the volume itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InnerPath(String);

impl InnerPath {
    /// Checks and cleans a path from a user.
    pub fn parse(text: &str) -> Result<Self, ApiError> {
        let parts: Vec<&str> = text.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
        if parts.contains(&"..") || text.contains('\0') || text.len() > PATH_MAX {
            return Err(
                ApiError::user("invalid path").hint("use a path inside the volume, without `..`")
            );
        }
        Ok(Self(parts.join("/")))
    }

    /// Returns the path without a leading slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the path below a folder.
    pub fn below(&self, folder: &str) -> String {
        if self.0.is_empty() { folder.to_owned() } else { format!("{folder}/{}", self.0) }
    }

    /// Returns the pattern for `--include` that matches nothing else.
    pub fn pattern(&self) -> String {
        let escaped =
            self.0.chars().flat_map(|c| "\\*?[".contains(c).then_some('\\').into_iter().chain([c]));
        ['/'].into_iter().chain(escaped).collect()
    }
}

#[derive(Deserialize)]
struct Node {
    name: String,
    #[serde(rename = "type")]
    kind: String,
    path: String,
    #[serde(default)]
    size: u64,
    mtime: String,
}

impl Node {
    fn entry(self) -> VolumeEntry {
        let kind = match self.kind.as_str() {
            _ if self.name.contains(char::REPLACEMENT_CHARACTER) => VolumeEntryKind::InvalidName,
            "dir" => VolumeEntryKind::Folder,
            "file" => VolumeEntryKind::File,
            "symlink" => VolumeEntryKind::Link,
            _ => VolumeEntryKind::Special,
        };
        let modified = self.mtime.parse::<Timestamp>().unwrap_or_default().as_second();
        VolumeEntry { name: self.name, kind, size: self.size, modified }
    }
}

/// Reads the output of `ls --json` for a path. Returns `None` if there is no such path, and the type of anything that
/// is neither a folder nor a regular file.
pub fn parse(output: &str, path: &str) -> Option<Result<VolumeContent, VolumeEntryKind>> {
    let nodes = output.lines().filter_map(|line| serde_json::from_str::<Node>(line).ok());
    let (mut own, inner): (Vec<Node>, Vec<Node>) = nodes.partition(|node| node.path == path);
    let VolumeEntry { kind, size, modified, .. } = own.pop()?.entry();
    if kind != VolumeEntryKind::Folder {
        let file = VolumeContent::File { size, modified, text: None, truncated: false };
        return Some(if kind == VolumeEntryKind::File { Ok(file) } else { Err(kind) });
    }
    let is_child =
        |node: &Node| node.path.rsplit_once('/').is_some_and(|(parent, _)| parent == path);
    let mut entries: Vec<VolumeEntry> =
        inner.into_iter().filter(is_child).map(Node::entry).collect();
    entries.sort_by_key(|entry| entry.kind != VolumeEntryKind::Folder);
    let truncated = entries.len() > ENTRIES_MAX;
    entries.truncate(ENTRIES_MAX);
    Some(Ok(VolumeContent::Folder { entries, truncated }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_inside_and_match_literally() {
        assert!(InnerPath::parse("a/../../b").is_err());
        let path = InnerPath::parse("/./photos//[1]*.jpg/").expect("it is inside");
        assert_eq!(path.below("/db"), "/db/photos/[1]*.jpg");
        assert_eq!(path.pattern(), r"/photos/\[1]\*.jpg");
    }
}
