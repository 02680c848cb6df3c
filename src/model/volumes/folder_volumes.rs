//! Volumes that stand in for a folder such as `./data`, in projects that are deployed from a machine outside the cluster
//! or from Git. No host has such a folder.

use crate::{MountSource, Revision, sha256_hex};

/// Label of a volume that stands in for a folder. Its value is the path as in the Compose file.
pub const FOLDER_LABEL: &str = "muster.folder";
/// Label of a folder's volume in the revision of `down -v`, which keeps no source. Its value is the project folder.
pub const PROJECT_FOLDER_LABEL: &str = "muster.project-folder";
/// Start of the name of a folder's volume if the folder belongs to a Git repository. No name of an app has a dot.
pub const REPOSITORY_PREFIX: &str = "git.";
/// Number of hexadecimal digits of a path's hash in the key of its volume.
const HASH_DIGITS: usize = 8;

/// Returns the key of the volume for a path, which is relative if it is inside the project folder.
pub fn folder_key(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or_default().to_ascii_lowercase();
    let name = name.replace(|c: char| !c.is_ascii_alphanumeric(), "");
    let name = if name.is_empty() { "folder" } else { &name };
    format!("{name}-{}", &sha256_hex(path.as_bytes())[..HASH_DIGITS])
}

/// Returns what to call the folder behind a key without its label, or `None` if [`folder_key`] cannot have made the key.
/// Older versions set no label.
pub fn folder_of_key(key: &str) -> Option<String> {
    let (name, hash) = key.split_once('-')?;
    let is_key = name.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && hash.len() == HASH_DIGITS
        && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_key.then(|| if folder_key(name) == key { format!("./{name}") } else { key.to_owned() })
}

impl Revision {
    /// Returns the folder that the volume with this key stands in for.
    pub fn folder_of_volume(&self, key: &str) -> Option<String> {
        let labelled = self.volumes.get(key)?.labels.get(FOLDER_LABEL).cloned();
        labelled.or_else(|| {
            let folder = folder_of_key(key)?;
            let mut mounts = self.all_deployments().flat_map(|(_, deployment)| deployment.mounts());
            // A named volume such as `data-20260621` has a key of the same form, but rarely hides the image's files.
            let is_folder = mounts.any(|mount| {
                matches!(&mount.source, MountSource::Volume { name, nocopy: true, .. } if name == key)
            });
            is_folder.then_some(folder)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_folders_are_recognized_without_a_label() {
        assert_eq!(folder_key("data"), "data-3a6eb079");
        assert_eq!(folder_of_key("data-3a6eb079").as_deref(), Some("./data"));
        let nested = folder_key("state/My_DB");
        assert_eq!(folder_of_key(&nested), Some(nested));
        for key in ["data", "data-1", "my_data-3a6eb079", "data-3a6eb079.standby"] {
            assert_eq!(folder_of_key(key), None, "{key}");
        }
    }
}
