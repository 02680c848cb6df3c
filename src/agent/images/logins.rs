//! Registry logins that the cluster stores. Every host uses them to pull images.

use data_encoding::BASE64;

use crate::event_loop::core_handle::CoreHandle;
use crate::handle::Agent;
use muster_api::{ApiError, StoreRequest};
use muster_docker::EngineError;
use muster_logic::state::State;
use muster_model::{RegistryLogin, StoredKind, StoredName, registry_of_image};

/// Returns the login for the registry of an image.
pub(crate) async fn login(core: &CoreHandle, reference: &str) -> Option<RegistryLogin> {
    let name = registry_of_image(reference).to_owned();
    let name = StoredName { kind: StoredKind::Login, name };
    // Fails if the agent is stopping.
    core.query(move |core| read(core.state(), &name)).await.ok().flatten()
}

/// Returns the logins for all registries.
pub(crate) fn all(state: &State) -> Vec<RegistryLogin> {
    let logins = state.stored().filter(|(name, _)| name.kind == StoredKind::Login);
    logins.filter_map(|(name, _)| read(state, name)).collect()
}

fn read(state: &State, name: &StoredName) -> Option<RegistryLogin> {
    decode(&state.stored_text(name)?)
}

fn decode(content: &str) -> Option<RegistryLogin> {
    serde_json::from_slice(&BASE64.decode(content.as_bytes()).ok()?).ok()
}

impl Agent {
    /// Checks with the registry whether it accepts a login that is to be stored.
    pub(crate) async fn check_login(&self, request: &StoreRequest) -> Result<(), ApiError> {
        let registry = &request.name.name;
        let login = decode(&request.content).filter(|login| login.registry == *registry);
        let login = login.ok_or_else(|| ApiError::user("the content is not a login"))?;
        self.engine.check_login(&login).await.map_err(|error| match error {
            EngineError::Refused { status: 401 | 403, detail, .. } => {
                ApiError::user(format!("`{registry}` rejected the login: {detail}"))
                    .hint("check the user name and the password")
            }
            other => ApiError::user(other.sentence())
                .hint("check the registry address, and whether this host can reach it"),
        })
    }
}
