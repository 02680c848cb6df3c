//! Compares a full listing with a copy while writers run, so that the last pass only has to list what differs. The
//! recorder compares the content of files.

use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::attributes::Attributes;
use crate::files::{entry_path, if_exists};
use crate::open_beneath::{open_beneath, path_of};
use crate::selection::{Extent, PATHS_MAX};
use crate::wire::{self, HASH_LEN, Item, ListedFile};

/// Paths that differ between a copy and its source.
#[derive(Debug, Default)]
pub(crate) struct Differences {
    paths: Vec<(PathBuf, Extent)>,
    /// Hashes of the listed names in the current folder.
    listed: Vec<[u8; HASH_LEN]>,
}

impl Differences {
    pub(crate) fn add(&mut self, path: PathBuf, extent: Extent) {
        if self.paths.len() < PATHS_MAX {
            self.paths.push((path, extent));
        }
    }

    /// Returns the paths, or `None` if there are too many.
    pub(crate) fn into_paths(self) -> Option<Vec<(PathBuf, Extent)>> {
        Some(self.paths).filter(|paths| paths.len() < PATHS_MAX)
    }

    /// Compares a message about a folder that the copy has.
    pub(crate) fn compare(
        &mut self,
        root: &File,
        (path, folder): (&Path, &File),
        item: &Item,
    ) -> io::Result<()> {
        if let Some(name) = item.name() {
            let name = name.entry()?;
            self.listed.push(wire::hash(name.as_os_str().as_bytes()));
            if if_exists(is_same(root, folder, name, item))? != Some(true) {
                let is_folder = matches!(item, Item::Subfolder { .. });
                self.add(path.join(name), if is_folder { Extent::Subtree } else { Extent::Entry });
            }
        } else if let Item::Folder { about, .. } = item {
            self.listed.clear();
            if !has_attributes(folder, about)? {
                self.add(path.to_owned(), Extent::Entry);
            }
        } else if *item == Item::FolderEnd {
            self.listed.sort_unstable();
            for entry in fs::read_dir(path_of(folder))? {
                let name = entry?.file_name();
                if self.listed.binary_search(&wire::hash(name.as_bytes())).is_err() {
                    self.add(path.join(name), Extent::Entry);
                }
            }
        }
        Ok(())
    }
}

fn is_same(root: &File, folder: &File, name: &Path, item: &Item) -> io::Result<bool> {
    let open = || open_beneath(folder, name);
    Ok(match item {
        Item::Subfolder { .. } => open()?.metadata()?.is_dir(),
        Item::File(ListedFile { first: Some(first), .. }) => {
            open()?.metadata()?.ino() == open_beneath(root, &first.0)?.metadata()?.ino()
        }
        Item::Link { target, about, .. } => {
            has_attributes(&open()?, about)?
                && fs::read_link(entry_path(folder, name))?.as_os_str() == target.0.as_os_str()
        }
        Item::Special { device, about, .. } => {
            has_attributes(&open()?, about)? && open()?.metadata()?.rdev() == *device
        }
        _ => true,
    })
}

fn has_attributes(file: &File, about: &Attributes) -> io::Result<bool> {
    Ok(Attributes::read(&file.metadata()?, &path_of(file))? == *about)
}
