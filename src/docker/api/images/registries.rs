//! Registry logins in the form in which Docker's API expects them.

use std::collections::HashMap;

use bollard::auth::DockerCredentials;
use bytes::Bytes;

use crate::api::hijack::post;
use crate::api::session::{Daemon, system_info};
use crate::logins::{self, HUB_ADDRESS};
use crate::{EngineError, Registries};
use muster_model::{DOCKER_HUB, RegistryLogin, registry_of_image};

/// Returns the credentials for the registry of an image: `login`, or else that of `docker login` on this host.
pub(in crate::api) async fn credentials(
    reference: &str,
    login: Option<&RegistryLogin>,
) -> Option<DockerCredentials> {
    if let Some(login) = login {
        return Some(to_docker(login.clone()));
    }
    match logins::find(registry_of_image(reference)).await {
        Ok(found) => found.map(|found| to_docker(found.login)),
        Err(reason) => {
            tracing::warn!(image = reference, reason, "pulling without registry credentials");
            None
        }
    }
}

/// Returns the credentials for base images, by address of the registry.
pub(in crate::api) async fn for_build(
    logins: Vec<RegistryLogin>,
) -> HashMap<String, DockerCredentials> {
    let all = logins::inline_logins().await.into_iter().chain(logins);
    all.map(|login| (address(&login.registry).to_owned(), to_docker(login))).collect()
}

pub(in crate::api) async fn settings(daemon: &Daemon) -> Result<Registries, EngineError> {
    let config = system_info(daemon).await?.registry_config.unwrap_or_default();
    let named = config.index_configs.into_iter().flatten();
    let named = named.filter(|(_, index)| index.secure == Some(false)).map(|(name, _)| name);
    let insecure = named.chain(config.insecure_registry_cidrs.into_iter().flatten()).collect();
    Ok(Registries { reaches_remote: true, insecure })
}

/// Returns the address by which Docker knows a registry.
fn address(registry: &str) -> &str {
    if registry == DOCKER_HUB { HUB_ADDRESS } else { registry }
}

fn to_docker(login: RegistryLogin) -> DockerCredentials {
    let RegistryLogin { registry, username, password, identity_token } = login;
    DockerCredentials {
        username: Some(username),
        password: Some(password),
        serveraddress: Some(address(&registry).to_owned()),
        identitytoken: identity_token,
        ..DockerCredentials::default()
    }
}

pub(in crate::api) async fn check_login(
    daemon: &Daemon,
    login: &RegistryLogin,
) -> Result<(), EngineError> {
    let body = serde_json::json!({
        "username": login.username,
        "password": login.password,
        "serveraddress": address(&login.registry),
        "identitytoken": login.identity_token,
    });
    let action = format!("log in to `{}`", login.registry);
    let answer = post(daemon, &action, "/auth", Bytes::from(body.to_string())).await;
    answer.map_err(|error| match error {
        // Some versions of Docker return 500.
        EngineError::Refused { action, detail, .. } if is_denied(&detail) => {
            EngineError::Refused { action, status: 401, detail }
        }
        other => other,
    })
}

/// Converts "access denied" into [`EngineError::Denied`].
pub(in crate::api) fn or_denied(error: EngineError, reference: &str) -> EngineError {
    match error {
        EngineError::Refused { detail, .. } if is_denied(&detail) => EngineError::Denied {
            registry: registry_of_image(reference).to_owned(),
            reference: reference.to_owned(),
        },
        other => other,
    }
}

fn is_denied(detail: &str) -> bool {
    let detail = detail.to_ascii_lowercase();
    let needs_login = ["no basic auth credentials", "unauthorized", "authentication required"];
    let denied = ["access denied", "access forbidden", "denied:", ": denied", "403 forbidden"];
    let says = |phrases: &[&str]| phrases.iter().any(|word| detail.contains(word));
    // Docker Hub says the same about private images and those that do not exist.
    says(&needs_login) || (says(&denied) && !detail.contains("does not exist"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_login_is_not_reported_as_a_missing_image() {
        for detail in [
            "Head \"https://registry.example/v2/web/manifests/1\": no basic auth credentials",
            "errors: denied: requested access to the resource is denied",
            "pull access denied, repository does not exist or may require authorization: \
             authorization failed: no basic auth credentials",
            "unauthorized: authentication required",
        ] {
            assert!(is_denied(detail), "{detail}");
        }
        for detail in [
            "pull access denied for webb, repository does not exist or may require 'docker login'",
            "manifest for web:9 not found: manifest unknown",
            "dial tcp: lookup registry.example: no such host",
        ] {
            assert!(!is_denied(detail), "{detail}");
        }
    }
}
