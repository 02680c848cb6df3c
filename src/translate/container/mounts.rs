//! Volumes, bind mounts and tmpfs mounts of a container.

use crate::extensions::{autoscale, standby};
use crate::scope::Scope;
use crate::service::{is_global, replica_count};
use crate::{Verdict, pods, templates, volumes};
use muster_compose::project::{BindOptions, MountType, Service, VolumeMount, parse_bytes};
use muster_model::{
    FileSpec, Mount, MountSource, Reach, VolumeSpec, is_system_path, leaves_volume,
};

/// Returns the mounts of a service without configs and secrets, and the mounted files that become part of the revision.
pub(crate) fn convert(scope: &mut Scope<'_>) -> (Vec<Mount>, Vec<FileSpec>) {
    let (mut mounts, mut files) = (Vec::new(), Vec::new());
    for text in scope.service.volumes_from.iter().filter(|text| text.starts_with("container:")) {
        let reason = format!("`{text}` is a container outside the project");
        scope.refused("volumes_from", reason, "use a service of the project");
    }
    for volume in &scope.project.mounts_of(scope.service) {
        if let Some(read) = crate::files::for_mount(scope, volume) {
            note_read_only(scope, volume);
            files.extend(read);
            continue;
        }
        let is_own = scope.service.volumes.contains(volume);
        let source = source(scope, volume);
        if source == Some(MountSource::Anonymous) && !is_own {
            let reason = format!(
                "the volume at `{}` is anonymous, so each container has its own",
                volume.target
            );
            let remedy = "give the volume of the other service a name";
            scope.approximated("volumes_from", reason, remedy);
            continue;
        }
        mounts.extend(source.map(|source| Mount {
            target: volume.target.clone(),
            read_only: volume.read_only,
            source,
        }));
    }
    for text in &scope.service.tmpfs {
        mounts.push(short_tmpfs(text));
    }
    note_data_locality(scope, &mounts);
    (mounts, files)
}

/// Says how a mounted file that becomes part of the revision differs from a bind mount.
fn note_read_only(scope: &mut Scope<'_>, volume: &VolumeMount) {
    let path = scope.relative_path(volume.source.as_deref().unwrap_or_default());
    if !volume.read_only {
        let reason = format!("`{path}` is part of the app, and is mounted read-only");
        scope.approximated("volumes", reason, "use a named volume for data");
    } else if !scope.service.other.contains_key("x-reload") {
        let reason = format!("edits of `{path}` arrive with the next `up`, in a new container");
        let remedy = "to keep the container and send it a signal, add `x-reload`";
        scope.note("volumes", Verdict::Done, reason, remedy);
    }
}

fn source(scope: &mut Scope<'_>, volume: &VolumeMount) -> Option<MountSource> {
    let target = &volume.target;
    match (volume.kind, volume.source.as_deref()) {
        (MountType::Volume, None | Some("")) if has_drive_letter(target) => {
            refuse_windows_path(scope, target);
            None
        }
        (MountType::Volume, None | Some("")) => Some(MountSource::Anonymous),
        (MountType::Volume, Some(name)) if scope.project.volumes.contains_key(name) => {
            let options = volume.volume.as_ref();
            if volume.bind.as_ref().is_some_and(|bind| bind.selinux.is_some()) {
                let reason = format!("Docker sets the SELinux label of volume `{name}` itself");
                scope.ignored("volumes.bind.selinux", reason, "");
            }
            let subpath = options.and_then(|options| options.subpath.clone());
            if let Some(path) = subpath.as_ref().filter(|path| leaves_volume(path)) {
                let reason = format!("`{path}` is outside of volume `{name}`");
                scope.refused("volumes.volume.subpath", reason, "use a relative path in it");
            }
            Some(MountSource::Volume {
                name: name.to_owned(),
                nocopy: options.is_some_and(|options| options.nocopy),
                subpath,
            })
        }
        (MountType::Volume, Some(name)) => {
            let reason = format!("there is no volume `{name}`");
            scope.refused("volumes", reason, "define it under the top-level `volumes`");
            None
        }
        (MountType::Bind, Some(path)) if path.starts_with('/') => {
            Some(bind(scope, path, volume.bind.as_ref()))
        }
        (MountType::Bind, Some(path))
            if has_drive_letter(path) || muster_os::path::is_absolute(path) =>
        {
            refuse_windows_path(scope, path);
            None
        }
        (MountType::Bind, path) => {
            let reason = match path {
                Some(path) => format!("`{path}` is not an absolute path"),
                None => format!("the bind mount at `{target}` has no source"),
            };
            scope.refused("volumes.source", reason, "");
            None
        }
        (MountType::Tmpfs, _) => {
            let options = volume.tmpfs.as_ref();
            Some(MountSource::Tmpfs {
                size: options.and_then(|options| options.size).filter(|size| *size > 0),
                mode: options.and_then(|options| options.mode),
                options: Vec::new(),
            })
        }
        (MountType::Npipe, _) => {
            let reason = format!("`{target}` is a Windows pipe");
            scope.refused("volumes.type", reason, "");
            None
        }
        (MountType::Cluster, _) => {
            let reason = format!("`{target}` is a Swarm cluster volume");
            scope.refused("volumes.type", reason, "use a volume with a driver of its own");
            None
        }
        (MountType::Image, _) => {
            let reason = format!("mounting an image, as at `{target}`, is not supported");
            scope.refused("volumes.type", reason, "copy the files into the service's image");
            None
        }
    }
}

fn has_drive_letter(path: &str) -> bool {
    matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic())
}

/// Refuses a Windows path. Compose parses `d:/data` as one, even if the file defines a volume named `d`.
fn refuse_windows_path(scope: &mut Scope<'_>, path: &str) {
    let reason = format!("no host has the Windows path `{path}`");
    let remedy = "use a path on the hosts, or a volume name with at least two characters";
    scope.refused("volumes.source", reason, remedy);
}

fn bind(scope: &mut Scope<'_>, path: &str, options: Option<&BindOptions>) -> MountSource {
    const PROPAGATIONS: [&str; 6] = ["private", "rprivate", "shared", "rshared", "slave", "rslave"];
    const RECURSIVE_MODES: [&str; 3] = ["disabled", "writable", "readonly"];
    let non_empty = |value: Option<&String>| value.filter(|value| !value.is_empty()).cloned();
    let propagation = non_empty(options.and_then(|options| options.propagation.as_ref()));
    if let Some(word) = propagation.as_deref().filter(|word| !PROPAGATIONS.contains(word)) {
        let reason = format!("`{word}` is not a propagation mode");
        scope.refused("volumes.bind.propagation", reason, "use `rprivate`, `rshared` or `rslave`");
    }
    let recursive = non_empty(options.and_then(|options| options.recursive.as_ref()));
    let recursive = recursive.filter(|word| word != "enabled");
    if let Some(word) = recursive.as_deref().filter(|word| !RECURSIVE_MODES.contains(word)) {
        let reason = format!("`{word}` is not an option for submounts");
        let remedy = "use `enabled`, `disabled`, `writable` or `readonly`";
        scope.refused("volumes.bind.recursive", reason, remedy);
    }
    MountSource::Bind {
        path: path.to_owned(),
        create: options.and_then(|options| options.create_host_path).unwrap_or(true),
        propagation,
        recursive,
        selinux: non_empty(options.and_then(|options| options.selinux.as_ref())),
    }
}

/// Parses `/run` or `/run:size=64m,mode=1777,exec`.
fn short_tmpfs(text: &str) -> Mount {
    let (target, option_text) = text.split_once(':').unwrap_or((text, ""));
    let (mut size, mut mode, mut read_only, mut options) = (None, None, false, Vec::new());
    for option in option_text.split(',').filter(|option| !option.is_empty()) {
        match option.split_once('=') {
            Some(("size", value)) if parse_bytes(value).is_some() => size = parse_bytes(value),
            Some(("mode", value)) if u32::from_str_radix(value, 8).is_ok() => {
                mode = u32::from_str_radix(value, 8).ok();
            }
            None if option == "ro" => read_only = true,
            // Docker validates the other options.
            _ => options.push(option.to_owned()),
        }
    }
    let source = MountSource::Tmpfs { size, mode, options };
    Mount { target: target.to_owned(), read_only, source }
}

/// Returns true if a writable bind mount looks like files that the service only reads, rather than like its data.
fn may_be_input(path: &str, mount: &Mount) -> bool {
    let has_content = match std::fs::read_dir(path) {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => std::path::Path::new(path).is_file(),
    };
    let target = &mount.target;
    let is_data =
        target.starts_with("/var/lib/") || target.split('/').any(|name| name.ends_with("data"));
    !mount.read_only && has_content && !is_data
}

/// Notes where replicas must run because of their mounts. Bind mounts, and most volumes, exist on
/// one host only.
fn note_data_locality(scope: &mut Scope<'_>, mounts: &[Mount]) {
    let (mut binds, mut volumes) = (Vec::new(), Vec::new());
    for mount in mounts {
        match &mount.source {
            MountSource::Bind { path, .. } if is_system_path(path) => {}
            MountSource::Bind { path, .. } if templates::varies_by_replica(scope, path) => {}
            MountSource::Bind { path, .. } => binds.push((path, may_be_input(path, mount))),
            MountSource::Volume { name, .. } => {
                let spec = volumes::spec(scope.project, name);
                let is_common = |spec: VolumeSpec| {
                    spec.reach() == Reach::Host && !templates::varies_by_replica(scope, &spec.name)
                };
                if spec.is_none_or(is_common) {
                    volumes.push(format!("`{name}`"));
                }
            }
            MountSource::Tmpfs { .. } | MountSource::Anonymous => {}
        }
    }
    let spread = spread(pods::main_or_self(scope.project, scope.key, scope.service));
    if !binds.is_empty() {
        let paths = binds.iter().map(|(path, _)| scope.relative_path(path)).collect::<Vec<_>>();
        let may_be_read = binds
            .iter()
            .zip(&paths)
            .find(|((_, is_input), path)| *is_input && path.starts_with("./") && path.len() > 2);
        if spread == Spread::EveryHost {
            scope.approximated("volumes", "bind mounts use the files of each host", "");
        } else {
            let paths = paths.iter().map(|path| format!("`{path}`")).collect::<Vec<_>>();
            let verb = if paths.len() == 1 { "is" } else { "are" };
            let reason =
                format!("{} {verb} kept on one host, so all replicas run there", paths.join(", "));
            let has_standby =
                scope.service.volumes.iter().any(|it| it.other.contains_key(standby::KEY));
            let remedy = match may_be_read {
                Some((_, path)) => &format!(
                    "if the service only reads `{path}`, add `:ro`, so that it can run on any host"
                ),
                None if has_standby => "run `muster volume ls` to see its standby copies",
                None => {
                    "unless `muster volume ls` lists standby copies, add them with `muster volume protect`"
                }
            };
            scope.approximated("volumes", reason, remedy);
        }
    }
    if !volumes.is_empty() {
        let volumes = volumes.join(", ");
        let reason = match spread {
            // Docker Compose also keeps a single replica with its data.
            Spread::One => return,
            Spread::Several(count) => {
                format!("{volumes}: all {count} replicas run on the host that has the volume")
            }
            Spread::EveryHost => format!("{volumes}: each host has its own volume"),
        };
        scope.approximated("volumes", reason, "");
    }
}

/// Returns how many replicas can share the mounts.
fn spread(service: &Service) -> Spread {
    // With autoscaling, the maximum counts.
    match replica_count(service).max(autoscale::replicas_max(service).unwrap_or_default()) {
        _ if is_global(service) => Spread::EveryHost,
        0 | 1 => Spread::One,
        count => Spread::Several(count),
    }
}

/// Number of replicas that share data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Spread {
    One,
    Several(u32),
    EveryHost,
}
