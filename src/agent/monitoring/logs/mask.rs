//! Masks the secrets in messages about apps and containers.

use crate::event_loop::core_handle::CoreHandle;
use muster_logic::core::Core;
use muster_model::AppName;
pub(crate) use muster_monitoring::logs::masks::Masks;

/// Masks a message about an app.
pub(crate) async fn mask_message(core: &CoreHandle, app: AppName, message: String) -> String {
    let query = move |core: &Core| Masks::message(core, &app, message);
    core.query(query).await.unwrap_or_else(|error| error.message)
}

/// Masks a message about a container. Replaces the whole message if the container, and so its app, is unknown.
pub(crate) async fn mask_output(core: &CoreHandle, container: &str, output: String) -> String {
    let id = container.to_owned();
    let find = move |core: &Core| Some(core.machine().seen().container(&id)?.replica.app.clone());
    match core.query(find).await.ok().flatten() {
        Some(app) => mask_message(core, app, output).await,
        None => "its container no longer exists".to_owned(),
    }
}
