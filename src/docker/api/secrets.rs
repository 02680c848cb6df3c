//! Secret files of containers, and those from the project folder. They are stored in a memory file system and mounted
//! into the container, so that they appear neither on disk nor in the output of `docker inspect`.
//!
//! Programs from the project folder are stored on disk, because many systems mount `/run` with `noexec`.

use std::fs::{DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt, PermissionsExt, fchown};
use std::path::{Component, Path, PathBuf};

use bollard::models::{Mount, MountPoint, MountType};
use data_encoding::BASE64;
use rustix::mount::{MountFlags, mount};

use crate::{CreateContainer, EngineError};
use muster_model::{Container, ContainerSpec, FileSpec, Generation, ReplicaId, relative_to};

/// Path as seen by Docker, with a subfolder for each container.
const FOLDER: &str = "/run/muster/secrets";
/// The same for mounts that contain programs.
const EXEC_FOLDER: &str = "/var/lib/muster/programs";
/// `f_type` of memory file systems: `tmpfs` and `ramfs`.
const MEMORY_FS_TYPES: [u64; 2] = [0x0102_1994, 0x8584_58f6];

/// Returns the secret files of a container.
pub(super) fn secret_files(spec: &ContainerSpec) -> impl Iterator<Item = &FileSpec> {
    spec.files.iter().filter(|file| file.secret)
}

/// Returns a container's subfolder name. It ignores the container name, which can change, and includes the generation,
/// because two generations can coexist.
fn name_of(replica: &ReplicaId, generation: Generation, step: Option<u32>) -> String {
    let step = step.map(|step| format!("-pre{}", step + 1)).unwrap_or_default();
    format!("{}{step}.{generation}", replica.unique_name(generation))
}

fn name_for(request: &CreateContainer) -> String {
    name_of(&request.replica, request.generation, request.step)
}

fn name_from(container: &Container) -> String {
    name_of(&container.replica, container.generation, container.step)
}

/// A mount for one or more secret files.
#[derive(Debug)]
struct SecretMount<'f> {
    /// Path of the file or folder, as seen by Docker.
    source: PathBuf,
    /// Path in the container.
    target: &'f str,
    files: Vec<&'f FileSpec>,
}

impl<'f> SecretMount<'f> {
    /// Returns all mounts for the secret files of a container.
    fn plan_mounts(container: &'f CreateContainer) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for file in secret_files(&container.spec) {
            let target = file.mounted_at();
            match all.iter_mut().find(|mount| mount.target == target && file.mount.is_some()) {
                Some(mount) => mount.files.push(file),
                None => all.push(Self { source: PathBuf::new(), target, files: vec![file] }),
            }
        }
        let name = name_for(container);
        for (index, mount) in all.iter_mut().enumerate() {
            let is_program = |file: &&FileSpec| file.mount.is_some() && file.mode & 0o111 != 0;
            let root = if mount.files.iter().any(is_program) { EXEC_FOLDER } else { FOLDER };
            mount.source = Path::new(root).join(&name).join(index.to_string());
        }
        all
    }
}

/// Returns the path of a file that is mounted from `source`, or in a folder that is.
fn path_in(source: &Path, file: &FileSpec) -> PathBuf {
    match relative_to(&file.target, file.mounted_at()) {
        Some("") | None => source.to_owned(),
        Some(name) => source.join(name),
    }
}

/// Name of the file that records the spec of the current files, if they were updated after the container was created.
const SPEC_FILE: &str = "spec";

/// Mounts for a container's secret files.
#[derive(Debug, Default)]
pub(super) struct SecretMounts {
    /// Mounts in the form `source:target:options`.
    pub(super) binds: Vec<String>,
    /// Mounts whose target contains a colon.
    pub(super) mounts: Vec<Mount>,
}

/// Returns the mounts of the secret files of `container`.
pub(super) fn mounts(container: &CreateContainer) -> SecretMounts {
    let mut mounts = SecretMounts::default();
    for SecretMount { source, target, .. } in SecretMount::plan_mounts(container) {
        let source = source.to_string_lossy().into_owned();
        if target.contains(':') {
            mounts.mounts.push(Mount {
                typ: Some(MountType::BIND),
                source: Some(source),
                target: Some(target.to_owned()),
                read_only: Some(true),
                ..Mount::default()
            });
        } else {
            // `z` allows the container to read it if SELinux is enforced. Only this format supports it.
            mounts.binds.push(format!("{source}:{target}:ro,z"));
        }
    }
    mounts
}

/// Where secret files are written.
#[derive(Debug)]
pub(super) struct SecretFolder {
    /// Docker's root folder as seen by this process.
    root: PathBuf,
}

impl SecretFolder {
    /// `root` is Docker's root folder as seen by this process.
    pub(super) fn new(root: &Path) -> Self {
        Self { root: root.to_owned() }
    }

    /// Writes the secret files of a container that is about to be created.
    pub(super) fn write(&self, container: &CreateContainer) -> Result<(), EngineError> {
        // A user may have removed a container of the same generation manually.
        let name = name_for(container);
        let _ = std::fs::remove_file(self.spec_path(&name));
        let mounts = SecretMount::plan_mounts(container);
        let files = mounts
            .iter()
            .flat_map(|mount| mount.files.iter().map(|file| (path_in(&mount.source, file), *file)));
        self.write_all(files).map_err(|error| refused(&container.name, &error))
    }

    /// Deletes the secret files of a container that was not created.
    pub(super) fn discard(&self, container: &CreateContainer) {
        self.delete(&name_for(container));
    }

    /// Overwrites `files` that are mounted into a container with these `mounts`. Skips secrets that an older version
    /// copied into the container, where they still exist.
    pub(super) fn rewrite(
        &self,
        name: &str,
        mounts: &[MountPoint],
        files: &[FileSpec],
    ) -> Result<(), EngineError> {
        let found = files.iter().filter_map(|file| {
            let target = file.mounted_at();
            let is_it = |mount: &&MountPoint| mount.destination.as_ref() == Some(target);
            let source = PathBuf::from(mounts.iter().find(is_it)?.source.as_ref()?);
            is_secret_path(&source).then(|| (path_in(&source, file), file))
        });
        self.write_all(found).map_err(|error| refused(name, &error))
    }

    /// Records the spec of a container's current files. Lost when the host restarts, like the secrets.
    pub(super) fn record_spec(&self, container: &Container, spec: &str) -> Result<(), EngineError> {
        let noted = self.prepare().and_then(|()| {
            let path = self.spec_path(&name_from(container));
            if let Some(folder) = path.parent() {
                DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            }
            std::fs::write(path, spec)
        });
        noted.map_err(|error| refused(&container.name, &error))
    }

    /// Returns the recorded spec.
    pub(super) fn spec_of(&self, container: &Container) -> Option<String> {
        let name = name_from(container);
        std::fs::read_to_string(self.spec_path(&name)).ok()
    }

    /// Returns the path of [`SPEC_FILE`] in the subfolder of a container.
    fn spec_path(&self, name: &str) -> PathBuf {
        self.local_path(&Path::new(FOLDER).join(name).join(SPEC_FILE))
    }

    /// Deletes the record of a container, and its folder.
    pub(super) fn remove_spec(&self, container: &Container) {
        self.delete(&name_from(container));
    }

    /// Deletes the secret files of a container with these `mounts`.
    pub(super) fn remove(&self, mounts: &[MountPoint]) {
        let sources = mounts.iter().filter_map(|mount| mount.source.as_ref());
        let ours = sources.map(Path::new).find(|source| is_secret_path(source));
        let name = ours.and_then(Path::parent).and_then(Path::file_name);
        if let Some(name) = name.and_then(|name| name.to_str()) {
            self.delete(name);
        }
    }

    /// Deletes the subfolders of a container.
    fn delete(&self, name: &str) {
        for folder in [FOLDER, EXEC_FOLDER].map(|root| Path::new(root).join(name)) {
            if let Err(error) = std::fs::remove_dir_all(self.local_path(&folder))
                && error.kind() != io::ErrorKind::NotFound
            {
                tracing::warn!(folder = %folder.display(), %error, "cannot delete secret files");
            }
        }
    }

    fn write_all<'f>(
        &self,
        files: impl Iterator<Item = (PathBuf, &'f FileSpec)>,
    ) -> io::Result<()> {
        let mut files = files.peekable();
        if files.peek().is_some() {
            self.prepare()?;
        }
        for (source, file) in files {
            if source.starts_with(EXEC_FOLDER) {
                let folder = self.local_path(Path::new(EXEC_FOLDER));
                DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            }
            write(&self.local_path(&source), file)?;
        }
        Ok(())
    }

    /// Ensures that the folder is in memory and only accessible to root.
    fn prepare(&self) -> io::Result<()> {
        let folder = self.local_path(Path::new(FOLDER));
        DirBuilder::new().recursive(true).mode(0o700).create(&folder)?;
        // The width and sign of this field depend on the platform.
        let kind = rustix::fs::statfs(&folder)?.f_type as u64 & 0xffff_ffff;
        if !MEMORY_FS_TYPES.contains(&kind) {
            let flags = MountFlags::NODEV | MountFlags::NOSUID | MountFlags::NOEXEC;
            mount("tmpfs", &folder, "tmpfs", flags, c"mode=0700")?;
        }
        Ok(())
    }

    /// Converts a path as seen by Docker to one for this process.
    fn local_path(&self, path: &Path) -> PathBuf {
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }
}

/// Returns true for the path of a secret file.
fn is_secret_path(source: &Path) -> bool {
    [FOLDER, EXEC_FOLDER].iter().any(|root| {
        let below = source.strip_prefix(root).map(|below| below.components().collect::<Vec<_>>());
        matches!(below.as_deref(), Ok([Component::Normal(_), Component::Normal(_)]))
    })
}

/// Overwrites the file in place, because a running container has it mounted.
fn write(path: &Path, file: &FileSpec) -> io::Result<()> {
    let content = BASE64.decode(file.content.as_bytes()).map_err(io::Error::other)?;
    if let Some(folder) = path.parent() {
        // Containers that do not run as root need access to mounted folders. A parent folder is private.
        DirBuilder::new().recursive(true).mode(0o755).create(folder)?;
    }
    let mut options = OpenOptions::new();
    let opened: File = options.write(true).create(true).truncate(false).mode(0o600).open(path)?;
    opened.write_all_at(&content, 0)?;
    opened.set_len(content.len() as u64)?;
    fchown(&opened, Some(file.uid), Some(file.gid))?;
    opened.set_permissions(Permissions::from_mode(file.mode))
}

fn refused(name: &str, error: &io::Error) -> EngineError {
    let action = format!("write the secrets of container `{name}` to `{FOLDER}`");
    EngineError::Refused { action, status: 500, detail: error.to_string() }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    fn secret(content: &str) -> FileSpec {
        FileSpec {
            target: "/run/secrets/token".to_owned(),
            content: BASE64.encode(content.as_bytes()),
            uid: 0,
            gid: 0,
            mode: 0o440,
            secret: true,
            external: None,
            mount: None,
        }
    }

    #[test]
    fn file_is_overwritten_in_place() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("web/0");
        let file = |content| FileSpec { uid: id().0, gid: id().1, ..secret(content) };
        write(&path, &file("a long secret")).unwrap();
        let before = std::fs::metadata(&path).unwrap();
        write(&path, &file("short")).unwrap();
        let after = std::fs::metadata(&path).unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"short");
        assert_eq!((after.ino(), after.mode() & 0o777), (before.ino(), 0o440));
    }

    fn id() -> (u32, u32) {
        (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw())
    }

    #[test]
    fn only_container_secret_paths_are_written() {
        for (source, expected) in [
            ("/run/muster/secrets/web/0", true),
            ("/run/muster/secrets/web", false),
            ("/run/muster/secrets/../x", false),
            ("/run/muster/secrets/web/0/x", false),
            ("/srv/token", false),
        ] {
            assert_eq!(is_secret_path(Path::new(source)), expected, "{source}");
        }
    }

    /// Runs itself again in a separate mount namespace, where the folder is initially on disk.
    #[test]
    fn row_55_secrets_stay_in_memory_when_run_is_on_disk() {
        const ROOT: &str = "MUSTER_SECRET_ROOT";
        if let Some(root) = std::env::var_os(ROOT) {
            let folder = SecretFolder::new(Path::new(&root));
            let files = [secret("one"), secret("two")];
            for file in &files {
                folder.write_all([(Path::new(FOLDER).join("web/0"), file)].into_iter()).unwrap();
            }
            let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap();
            let base = folder.local_path(Path::new(FOLDER));
            let ours = mounts.lines().filter(|line| line.contains(base.to_str().unwrap()));
            let [line] = ours.collect::<Vec<_>>()[..] else {
                panic!("it is mounted once: {mounts}")
            };
            let options = ["tmpfs", "nosuid", "nodev", "noexec", "mode=700"];
            assert!(options.iter().all(|word| line.contains(word)), "{line}");
            return;
        }
        let root = rustix::process::geteuid().is_root();
        assert!(root, "only root can mount");
        let test = std::thread::current().name().unwrap().to_owned();
        // The machine's temporary folder may be in memory itself.
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let status = std::process::Command::new("unshare")
            .args(["--mount", "--propagation", "private"])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", &test])
            .env(ROOT, dir.path())
            .status();
        assert!(status.unwrap().success());
        let left = std::fs::read_dir(dir.path().join(&FOLDER[1..])).unwrap().count();
        assert_eq!(left, 0, "nothing is on the disk");
    }
}
