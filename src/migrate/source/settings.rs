//! The content of writable mounts that become ConfigMaps or Secrets, as the stopped source left it. The files may be
//! on another host, or unreadable for the user.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use muster_kubernetes::{CONTENT_MAX, Disk, Found, Permissions, RealDisk};

/// The local disk, with some paths replaced.
#[derive(Default)]
pub(crate) struct Settings {
    roots: Vec<PathBuf>,
    files: BTreeMap<PathBuf, (Vec<u8>, Permissions)>,
}

impl Settings {
    /// Replaces a path with the file or folder in an archive, whose names start with `./NAME`.
    pub(crate) fn replace(&mut self, root: &Path, archive: &[u8]) -> io::Result<()> {
        let resolve = |path: &Path| root.iter().chain(path.iter().skip(2)).collect::<PathBuf>();
        for entry in tar::Archive::new(archive).entries()? {
            let mut entry = entry?;
            let (path, header) = (resolve(&entry.path()?), entry.header());
            let uid = header.uid()?.try_into().map_err(io::Error::other)?;
            let permissions = Permissions { mode: header.mode()? & 0o777, uid };
            if header.entry_type().is_file() {
                let mut content = Vec::new();
                entry.read_to_end(&mut content)?;
                self.files.insert(path, (content, permissions));
            } else if let Some(first) =
                entry.link_name()?.and_then(|name| self.files.get(&resolve(&name)))
            {
                self.files.insert(path, first.clone());
            }
        }
        self.roots.push(root.to_owned());
        Ok(())
    }
}

impl Disk for Settings {
    fn look(&self, path: &Path) -> Found {
        if !self.roots.iter().any(|root| path.starts_with(root)) {
            return RealDisk.look(path);
        }
        let inside = self.files.iter().filter_map(|(full, (content, _))| {
            Some((full.strip_prefix(path).ok()?.display().to_string(), content.clone()))
        });
        let mut inside: Vec<_> = inside.collect();
        inside.sort();
        let fits =
            inside.iter().map(|(_, content)| content.len() as u64).sum::<u64>() <= CONTENT_MAX;
        match (self.files.get(path), fits) {
            (Some((content, _)), true) => Found::File(content.clone()),
            (Some(_), false) => Found::LargeFile,
            (None, true) if inside.is_empty() => RealDisk.look(path),
            (None, true) => Found::Folder(inside),
            (None, false) => Found::LargeFolder,
        }
    }

    fn permissions(&self, path: &Path) -> Option<Permissions> {
        self.files
            .get(path)
            .map(|(_, permissions)| *permissions)
            .or_else(|| RealDisk.permissions(path))
    }
}
