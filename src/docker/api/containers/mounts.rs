//! Converts the mounts of a container into Docker's two formats. Pure.

use std::collections::HashMap;

use bollard::models::{
    Mount, MountBindOptions, MountBindOptionsPropagationEnum as Propagation, MountTmpfsOptions,
    MountType, MountVolumeOptions,
};

use super::convert::signed;
use crate::api::session::ApiVersion;
use crate::api::{files, secrets};
use crate::{CreateContainer, EngineError};
use muster_model::MountSource;

/// First version with `BindOptions.CreateMountpoint`.
const CREATE_MOUNTPOINT_SINCE: ApiVersion = ApiVersion::minor(42);
/// First version with `BindOptions.ReadOnlyNonRecursive` and `ReadOnlyForceRecursive`.
const RECURSIVE_READ_ONLY_SINCE: ApiVersion = ApiVersion::minor(44);
/// First version with `VolumeOptions.Subpath`.
const SUBPATH_SINCE: ApiVersion = ApiVersion::minor(45);

/// Mounts, by the format that supports their options.
#[derive(Debug, Default)]
pub(in crate::api) struct DockerMounts {
    pub(in crate::api) mounts: Vec<Mount>,
    /// `source:target:options`. This format creates missing sources, which [`Mount`] only supports since 1.42.
    pub(in crate::api) binds: Vec<String>,
    /// tmpfs mounts with options that [`Mount`] only supports since 1.46.
    pub(in crate::api) tmpfs: HashMap<String, String>,
}

/// Converts all mounts of `container`, including those for its secrets and configs.
pub(in crate::api) fn convert(
    container: &CreateContainer,
    api: ApiVersion,
) -> Result<DockerMounts, EngineError> {
    let mut mounted = DockerMounts::default();
    for mount in &container.spec.mounts {
        match &mount.source {
            // SELinux labels are only available in the older format.
            MountSource::Bind { path, propagation, selinux: Some(label), .. } => {
                let flags = [propagation.as_deref(), Some(label)];
                mounted.binds.push(bind_line(mount, path, flags, container)?);
            }
            MountSource::Bind {
                path,
                create: true,
                propagation,
                recursive: None,
                selinux: None,
            } if api < CREATE_MOUNTPOINT_SINCE => {
                let flags = [propagation.as_deref(), None];
                mounted.binds.push(bind_line(mount, path, flags, container)?);
            }
            MountSource::Tmpfs { size, mode, options } if !options.is_empty() => {
                let line = tmpfs_line(mount, *size, *mode, options);
                mounted.tmpfs.insert(mount.target.clone(), line);
            }
            MountSource::Bind { .. }
            | MountSource::Volume { .. }
            | MountSource::Tmpfs { .. }
            | MountSource::Anonymous => mounted.mounts.push(convert_mount(mount, container, api)?),
        }
    }
    let secrets = secrets::mounts(container);
    mounted.binds.extend(secrets.binds);
    mounted.mounts.extend(secrets.mounts);
    for folder in
        files::volume_folders(&container.spec).map_err(|detail| bad_request(container, detail))?
    {
        mounted.mounts.push(Mount {
            target: Some(folder),
            typ: Some(MountType::VOLUME),
            ..Mount::default()
        });
    }
    Ok(mounted)
}

fn convert_mount(
    mount: &muster_model::Mount,
    container: &CreateContainer,
    api: ApiVersion,
) -> Result<Mount, EngineError> {
    let mut converted = Mount {
        target: Some(mount.target.clone()),
        read_only: Some(mount.read_only),
        ..Mount::default()
    };
    match &mount.source {
        MountSource::Volume { name, nocopy, subpath } => {
            if subpath.is_some() && api < SUBPATH_SINCE {
                let detail = format!(
                    "`subpath` of a volume requires Docker API {SUBPATH_SINCE}, but this host has {api}"
                );
                return Err(bad_request(container, detail));
            }
            let known = container.volumes.get(name);
            let source = known.ok_or_else(|| {
                bad_request(container, format!("bug: the volume `{name}` has no Docker name"))
            })?;
            converted.typ = Some(MountType::VOLUME);
            converted.source = Some(source.clone());
            converted.volume_options = Some(MountVolumeOptions {
                no_copy: Some(*nocopy),
                subpath: subpath.clone(),
                ..MountVolumeOptions::default()
            });
        }
        MountSource::Bind { path, create, propagation, recursive, selinux: _ } => {
            converted.typ = Some(MountType::BIND);
            converted.source = Some(path.clone());
            let propagation = propagation
                .as_deref()
                .map(|word| parse_propagation(word, container))
                .transpose()?;
            let recursive = recursive.as_deref();
            if matches!(recursive, Some("writable" | "readonly")) && api < RECURSIVE_READ_ONLY_SINCE
            {
                let word = recursive.unwrap_or_default();
                let detail = format!(
                    "a bind mount with `recursive: {word}` requires Docker API {RECURSIVE_READ_ONLY_SINCE}, \
                     but this host has {api}"
                );
                return Err(bad_request(container, detail));
            }
            let options = MountBindOptions {
                propagation,
                create_mountpoint: create.then_some(true),
                non_recursive: (recursive == Some("disabled")).then_some(true),
                read_only_non_recursive: (recursive == Some("writable")).then_some(true),
                read_only_force_recursive: (recursive == Some("readonly")).then_some(true),
            };
            converted.bind_options = (options != MountBindOptions::default()).then_some(options);
        }
        MountSource::Tmpfs { size, mode, options: _ } => {
            converted.typ = Some(MountType::TMPFS);
            converted.tmpfs_options = Some(MountTmpfsOptions {
                size_bytes: size.map(signed),
                mode: mode.map(i64::from),
                options: None,
            });
        }
        MountSource::Anonymous => converted.typ = Some(MountType::VOLUME),
    }
    Ok(converted)
}

/// Formats options such as `exec,size=4096,mode=1777`.
fn tmpfs_line(
    mount: &muster_model::Mount,
    size: Option<u64>,
    mode: Option<u32>,
    options: &[String],
) -> String {
    let access = mount.read_only.then(|| "ro".to_owned());
    let size = size.map(|bytes| format!("size={bytes}"));
    let mode = mode.map(|bits| format!("mode={bits:o}"));
    let flags: Vec<String> =
        options.iter().cloned().chain(access).chain(size).chain(mode).collect();
    flags.join(",")
}

/// Returns the mount in the older format, which does not support colons in paths.
fn bind_line(
    mount: &muster_model::Mount,
    path: &str,
    flags: [Option<&str>; 2],
    container: &CreateContainer,
) -> Result<String, EngineError> {
    if path.contains(':') || mount.target.contains(':') {
        let detail = format!("cannot create and mount a folder with a colon in its path: `{path}`");
        return Err(bad_request(container, detail));
    }
    let access = if mount.read_only { "ro" } else { "rw" };
    let options: Vec<&str> = std::iter::once(access).chain(flags.into_iter().flatten()).collect();
    Ok(format!("{path}:{}:{}", mount.target, options.join(",")))
}

fn parse_propagation(word: &str, container: &CreateContainer) -> Result<Propagation, EngineError> {
    match word {
        "private" => Ok(Propagation::PRIVATE),
        "rprivate" => Ok(Propagation::RPRIVATE),
        "shared" => Ok(Propagation::SHARED),
        "rshared" => Ok(Propagation::RSHARED),
        "slave" => Ok(Propagation::SLAVE),
        "rslave" => Ok(Propagation::RSLAVE),
        _ => Err(bad_request(container, format!("unknown bind propagation `{word}`"))),
    }
}

/// Returns the error that Docker reports for an invalid request (HTTP 400).
fn bad_request(container: &CreateContainer, detail: String) -> EngineError {
    let action = format!("create container `{}`", container.name);
    EngineError::Refused { action, status: 400, detail }
}
