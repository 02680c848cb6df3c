//! Keeps `muster run` from starting a second server, whatever its shell or script does. A server has to write two files
//! before any other, so a run gets them read-only.

use std::path::Path;

use super::detect::{find_data_dir, server_process};
use super::{host_path, pgdata, writable};
use crate::api::containers::inspect;
use crate::api::session::Daemon;
use crate::{CreateContainer, EngineError};
use muster_model::{ONE_OFF_LABEL, ServiceName, run_name};

/// The first is replaced when the real server restarts, which ends its protection. The second never is.
const FENCED_FILES: [&str; 2] = ["postmaster.pid", "global/pg_control"];

/// Returns the read-only paths to recreate a container with, if it is a run on the files of a running server.
pub(in crate::api::containers) async fn read_only_paths(
    daemon: &Daemon,
    container: &CreateContainer,
    id: &str,
) -> Result<Option<Vec<String>>, EngineError> {
    if !is_one_off(container) {
        return Ok(None);
    }
    let Some(own) = inspect(daemon, id).await? else { return Ok(None) };
    let mut data_dirs = Vec::from_iter(pgdata(&own).map(str::to_owned));
    for target in writable(&own.mounts).filter_map(|mount| mount.destination.as_deref()) {
        if let Some(folder) = host_path(daemon, &own, target).await?
            && let Some(found) = find_data_dir(&folder, target, None).await?
            && let Ok(rest) = found.strip_prefix(&folder)
        {
            data_dirs.push(Path::new(target).join(rest).display().to_string());
        }
    }
    for dir in data_dirs {
        if let Some(folder) = host_path(daemon, &own, &dir).await?
            && server_process(&folder).await?.is_some()
        {
            // The list replaces Docker's default, which protects parts of `/proc`.
            let mut paths = own.host_config.and_then(|it| it.readonly_paths).unwrap_or_default();
            paths.extend(FENCED_FILES.map(|name| Path::new(&dir).join(name).display().to_string()));
            return Ok(Some(paths));
        }
    }
    Ok(None)
}

fn is_one_off(CreateContainer { replica, spec, usual_name, .. }: &CreateContainer) -> bool {
    let has_run_name = replica.service.as_str().ends_with(run_name(&ServiceName::new("")).as_str());
    spec.labels.contains_key(ONE_OFF_LABEL)
        || has_run_name && *usual_name != Some(replica.container_name())
}
