//! Makes PostgreSQL's own lock work between a service and `muster run`, whose shell or script may start anything. A server
//! refuses to start if it can see the shared memory of the one that has locked its files.

use std::collections::HashMap;

use crate::api::containers::inspect;
use crate::api::images;
use crate::api::session::Daemon;
use crate::{CreateContainer, EngineError, label};
use muster_model::ONE_OFF_LABEL;

const SHAREABLE: &str = "shareable";

/// Returns the IPC mode for a container with `PGDATA`, unless its file sets one.
pub(in crate::api::containers) async fn mode(
    daemon: &Daemon,
    container: &CreateContainer,
) -> Result<Option<String>, EngineError> {
    let spec = &container.spec;
    let writes = spec.mounts.iter().any(|mount| !mount.read_only);
    if spec.ipc.is_some() || !writes || !has_pgdata(daemon, container).await? {
        return Ok(None);
    }
    let Some(service) = one_off_of(container) else { return Ok(Some(SHAREABLE.to_owned())) };
    // A run gets the data of the first replica.
    let app = container.replica.app.as_str();
    let labels = [(label::APP, app), (label::SERVICE, service), (label::REPLICA, "1")];
    let labels = labels.map(|(name, value)| format!("{name}={value}"));
    let filters = HashMap::from([("label".to_owned(), labels.into())]);
    let listed = daemon.list_containers("list containers", filters).await?;
    for id in listed.into_iter().filter_map(|it| it.id) {
        if let Some(found) = inspect(daemon, &id).await?
            && found.state.is_some_and(|state| state.running == Some(true))
            && found.host_config.is_some_and(|it| it.ipc_mode.as_deref() == Some(SHAREABLE))
        {
            return Ok(Some(format!("container:{id}")));
        }
    }
    Ok(None)
}

async fn has_pgdata(daemon: &Daemon, container: &CreateContainer) -> Result<bool, EngineError> {
    let image = images::find(daemon, &container.spec.image).await?;
    let defaults = image.and_then(|(_, image)| image.config?.env).unwrap_or_default();
    Ok(container.spec.environment.contains_key("PGDATA")
        || defaults.iter().any(|line| line.starts_with("PGDATA=")))
}

/// Returns the service that a container of `muster run` was made from.
fn one_off_of(container: &CreateContainer) -> Option<&str> {
    let CreateContainer { replica, spec, usual_name, .. } = container;
    let is_replica = *usual_name == Some(replica.container_name());
    let by_name = replica.service.as_str().strip_suffix("-run").filter(|_| !is_replica);
    spec.labels.get(ONE_OFF_LABEL).map(String::as_str).or(by_name)
}
