//! Classifies bind mounts by path and content: settings, data, or files that belong to the host.

use std::path::Path;

use crate::disk::{Disk, Found};
use muster_compose::project::VolumeMount;
use muster_model::is_within;

/// Folders that belong to the host, not to a project.
const SYSTEM_PATHS: &[&str] = &[
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/var/log",
    "/var/lib/docker",
    "/lib/modules",
    "/boot",
    "/usr",
    "/var/lib/containerd",
    "/var/lib/systemd",
    "/etc",
];

/// What a bind is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BindKind {
    /// The time zone of the host.
    Timezone,
    /// A file of the host, with its type in the API.
    Host(Option<&'static str>),
    /// One file.
    File,
    /// A folder of settings.
    Config,
    /// A file that is too large for a ConfigMap, or that a program keeps its state in.
    DataFile,
    /// Everything else.
    Data,
}

/// Classifies a bind mount.
pub(crate) fn bind_kind(disk: &dyn Disk, mount: &VolumeMount) -> BindKind {
    let source = mount.source.as_deref().unwrap_or_default();
    if matches!(source, "/etc/localtime" | "/etc/timezone" | "/usr/share/zoneinfo") {
        return BindKind::Timezone;
    }
    if source.ends_with(".sock") {
        return BindKind::Host(Some("Socket"));
    }
    if source == "/" || SYSTEM_PATHS.iter().any(|folder| is_within(source, folder)) {
        return BindKind::Host(None);
    }
    let target = mount.target.as_str();
    match disk.look(Path::new(source)) {
        Found::LargeFile => BindKind::DataFile,
        Found::File(content) if !mount.read_only && is_state(source, &content) => {
            BindKind::DataFile
        }
        Found::File(_) => BindKind::File,
        Found::Folder(files) if !files.is_empty() && is_config(mount, &files) => BindKind::Config,
        Found::Missing if has_extension(source) && has_extension(target) => BindKind::File,
        Found::Special => BindKind::Host(None),
        Found::Folder(_) | Found::LargeFolder | Found::Missing => BindKind::Data,
    }
}

/// Returns true for text files that are mounted read-only, or where programs only read settings.
fn is_config(mount: &VolumeMount, files: &[(String, Vec<u8>)]) -> bool {
    let is_text = files.iter().all(|(_, content)| std::str::from_utf8(content).is_ok());
    let target = mount.target.as_str();
    let is_known = target.starts_with("/docker-entrypoint-initdb.d") || target.starts_with("/etc/");
    is_text && (mount.read_only || is_known)
}

/// Returns true for a database, a log or a certificate store.
fn is_state(path: &str, content: &[u8]) -> bool {
    let suffixes = [".db", ".sqlite", ".sqlite3", ".log", "/acme.json"];
    content.starts_with(b"SQLite format 3") || suffixes.iter().any(|suffix| path.ends_with(suffix))
}

fn has_extension(path: &str) -> bool {
    let name = path.trim_end_matches('/').rsplit('/').next().unwrap_or(path);
    let parts = name.rsplit_once('.');
    let is_short = |end: &str| (1..=10).contains(&end.len()) && !end.ends_with('d');
    parts.is_some_and(|(start, end)| !start.is_empty() && is_short(end)) && !path.ends_with('/')
}
