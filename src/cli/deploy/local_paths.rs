//! Refuses paths and volumes that only this machine has, if the cluster is elsewhere.

use std::path::Path;

use crate::errors::{CliError, ErrorMessage, Kind};
use muster_model::{Mount, MountSource, Revision, is_os_path};

/// Refuses services that need files or volumes of this machine. With a context, this machine is not
/// a host of the cluster.
pub(super) fn reject_local_data(revision: &Revision, context: &str) -> Result<(), CliError> {
    let mut complaints = Vec::new();
    for (service, deployment) in revision.all_deployments() {
        let external = |key: &str| revision.volumes.get(key).is_some_and(|spec| spec.external);
        let volumes = deployment.volumes().into_iter().filter(|key| external(key));
        let volumes = volumes.map(|key| format!("uses the external volume `{key}`"));
        let binds = deployment.mounts().filter_map(|mount| match &mount.source {
            // Hosts may have a path that this machine does not have.
            MountSource::Bind { path, .. } if !is_os_path(path) && is_data(path) => {
                Some(format!("mounts `{path}`"))
            }
            MountSource::Bind { .. }
            | MountSource::Volume { .. }
            | MountSource::Tmpfs { .. }
            | MountSource::Anonymous => None,
        });
        complaints.extend(binds.chain(volumes).map(|message| {
            ErrorMessage {
                message: format!(
                    "service `{service}` {message}, which context `{context}` does not have"
                ),
                hint: Some(
                    "run this on the host that has it, or use a volume from the file or `configs`"
                        .to_owned(),
                ),
            }
        }));
    }
    if complaints.is_empty() {
        return Ok(());
    }
    Err(CliError { kind: Kind::User, complaints, excerpt: None })
}

/// Like [`reject_local_data`], for the mounts of `muster run`.
///
/// # Errors
///
/// If a mount is a path that this machine has, or is in the current folder.
pub(crate) fn reject_local_mounts(mounts: &[Mount], context: &str) -> Result<(), CliError> {
    let here = std::env::current_dir()?;
    for mount in mounts {
        if let MountSource::Bind { path, .. } = &mount.source
            && !is_os_path(path)
            && (is_data(path) || here.parent().is_some() && Path::new(path).starts_with(&here))
        {
            let message = format!("cannot mount `{path}`, which context `{context}` does not have");
            return Err(CliError::user(message)
                .hint("copy files with `muster cp`, or pipe them through `muster run -T`"));
        }
    }
    Ok(())
}

fn is_data(path: &str) -> bool {
    std::fs::metadata(path).is_ok_and(|found| found.is_dir() || found.is_file())
}
