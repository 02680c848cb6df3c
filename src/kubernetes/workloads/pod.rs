//! A pod under construction: its volumes, and the files for its ConfigMaps and Secrets.

use std::collections::BTreeMap;

use crate::disk::{CONTENT_MAX, Disk, Found, Permissions};
use crate::draft::Draft;
use crate::names;
use crate::object::{
    ConfigMapSource, Container, KeyToPath, Metadata, SecretSource, Volume, VolumeMount,
};
use crate::unit::Unit;
use muster_compose::project::VolumeMount as Mount;

/// The pod so far.
#[derive(Debug, Default)]
pub(crate) struct Pod {
    pub(crate) metadata: Metadata,
    volumes: Vec<Volume>,
    /// Names of the claim templates of its workload.
    pub(crate) templates: Vec<String>,
    /// The files of each folder from a ConfigMap or Secret, by the name of its volume.
    pub(crate) folders: BTreeMap<String, Vec<String>>,
    /// Mounts of the current container that an init container has to prepare.
    pub(crate) unprepared: Vec<(VolumeMount, Initial)>,
    /// Those init containers.
    pub(crate) preparers: Vec<Container>,
    /// By the container of each `pre_start` step: its service's container, and the mount paths that they share.
    pub(crate) step_mounts: BTreeMap<String, (String, Vec<String>)>,
    pub(crate) writes_claim: bool,
    contents: Vec<Contents>,
    /// Files that should not belong to root.
    pub(crate) owned: Vec<OwnedFile>,
    /// Keys of the units that need a container, by its name.
    pub(crate) container_owners: BTreeMap<String, Vec<String>>,
}

/// The content that a new volume must have before its container starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Initial {
    Empty,
    /// The files that the image has at the mount point.
    FromImage,
    EmptyFile(Permissions),
    /// A file that the user copies into it.
    CopiedFile,
}

impl Initial {
    pub(crate) fn of_volume(mount: &Mount) -> Self {
        if mount.volume.as_ref().is_some_and(|options| options.nocopy) {
            Self::Empty
        } else {
            Self::FromImage
        }
    }

    pub(crate) fn of_file(disk: &dyn Disk, path: &str) -> Self {
        match (disk.look(path.as_ref()), disk.permissions(path.as_ref())) {
            (Found::File(content), Some(permissions)) if content.is_empty() => {
                Self::EmptyFile(permissions)
            }
            _ => Self::CopiedFile,
        }
    }
}

/// A file with an owner or group other than root.
#[derive(Debug)]
pub(crate) struct OwnedFile {
    /// The path of the key in the Compose file.
    pub(crate) path: String,
    /// Where it is in the container.
    pub(crate) target: String,
    /// 0 is root.
    pub(crate) uid: u64,
    /// 0 is root's.
    pub(crate) gid: u64,
    /// Permission bits.
    pub(crate) mode: u32,
}

impl OwnedFile {
    /// The group that lets the owner read it. By convention, a user's own group has the same id.
    pub(crate) fn group(&self) -> u64 {
        if self.gid > 0 { self.gid } else { self.uid }
    }
}

/// Files that will be one object.
#[derive(Debug)]
struct Contents {
    owner: String,
    label: String,
    path: String,
    name: String,
    /// The name of its volume in the pod, which may differ.
    volume: String,
    secret: bool,
    mode: Option<u32>,
    files: Vec<(String, Vec<u8>)>,
}

impl Pod {
    /// A pod whose workload has claim templates with these names.
    pub(crate) fn new(templates: Vec<String>) -> Self {
        Self { templates, ..Self::default() }
    }

    /// Adds a volume, unless there is an equal one, and returns its name.
    pub(crate) fn volume(&mut self, wanted: &str, volume: Volume) -> String {
        if volume.empty_dir.is_none() {
            let same =
                |other: &&Volume| Volume { name: String::new(), ..(*other).clone() } == volume;
            if let Some(other) = self.volumes.iter().find(same) {
                return other.name.clone();
            }
        }
        let base = names::label(wanted);
        let is_taken = |name: &str| {
            self.volumes.iter().any(|other| other.name == name)
                || self.templates.iter().any(|template| template == name)
        };
        let mut name = base.clone();
        let mut n = 2;
        while is_taken(&name) {
            name = format!("{base}-{n}");
            n += 1;
        }
        self.volumes.push(Volume { name: name.clone(), ..volume });
        name
    }

    /// Adds a file, and returns the volume that will contain it.
    pub(crate) fn content(
        &mut self,
        draft: &mut Draft<'_>,
        unit: &Unit,
        (secret, mode): (bool, Option<u32>),
        (key, bytes): (&str, Vec<u8>),
    ) -> String {
        let has_room = |contents: &&mut Contents| {
            let size: usize = contents.files.iter().map(|(_, bytes)| bytes.len()).sum();
            let other = contents.files.iter().find(|(name, _)| name == key);
            contents.owner == unit.key
                && contents.secret == secret
                && contents.mode == mode
                && (size + bytes.len()) as u64 <= CONTENT_MAX
                && other.is_none_or(|(_, other)| *other == bytes)
        };
        if let Some(contents) = self.contents.iter_mut().find(has_room) {
            if contents.files.iter().all(|(name, _)| name != key) {
                contents.files.push((key.to_owned(), bytes));
            }
            return contents.volume.clone();
        }
        let kind = if secret { "Secret" } else { "ConfigMap" };
        let n_same =
            self.contents.iter().filter(|entry| entry.owner == unit.key && entry.secret == secret);
        let word = if mode.is_some_and(|mode| mode & 0o111 != 0) { "scripts" } else { "files" };
        let number = match n_same.count() {
            0 => String::new(),
            n => format!("-{}", n + 1),
        };
        let name = draft.names.unique(kind, &format!("{}-{word}{number}", unit.name));
        let volume = self.volume(&name, content_volume(&name, secret, mode, Vec::new()));
        self.contents.push(Contents {
            owner: unit.key.clone(),
            label: unit.name.clone(),
            path: format!("{}.volumes", unit.path),
            name,
            volume: volume.clone(),
            secret,
            mode,
            files: vec![(key.to_owned(), bytes)],
        });
        volume
    }

    /// Adds the objects for its files, and returns its volumes.
    pub(crate) fn finish(self, draft: &mut Draft<'_>) -> Vec<Volume> {
        for contents in self.contents {
            let Contents { owner, label, path, name, secret, mut files, .. } = contents;
            files.sort();
            draft.add_content(vec![owner], &label, &name, files, (secret, path));
        }
        self.volumes
    }
}

/// A volume of the files in a ConfigMap, or in a Secret.
pub(crate) fn content_volume(
    name: &str,
    is_secret: bool,
    default_mode: Option<u32>,
    items: Vec<KeyToPath>,
) -> Volume {
    let name = name.to_owned();
    if is_secret {
        let source = SecretSource { secret_name: name, default_mode, items };
        Volume { secret: Some(source), ..Volume::default() }
    } else {
        let source = ConfigMapSource { name, default_mode, items };
        Volume { config_map: Some(source), ..Volume::default() }
    }
}
