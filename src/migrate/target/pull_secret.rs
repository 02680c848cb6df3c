//! The Secret with which nodes pull images, from the logins of `docker login`. Never written to the export.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use muster_docker::logins::{self, StoredLogin};
use muster_model::{DOCKER_HUB, RegistryLogin, registry_of_image};

/// Logins for the registries of a project.
pub struct PullSecret {
    /// The name of the Secret.
    pub name: String,
    pub(crate) logins: Vec<StoredLogin>,
}

/// Returns the registries that may need a login. Docker's official images need none.
pub(super) fn registries(images: &[String]) -> BTreeSet<&str> {
    let is_official = |image: &str| {
        !image.trim_start_matches("docker.io/").trim_start_matches("library/").contains('/')
    };
    images
        .iter()
        .filter(|image| !is_official(image))
        .map(|image| registry_of_image(image))
        .collect()
}

impl PullSecret {
    /// Returns `None` if the user has no login for any of the images.
    ///
    /// # Errors
    ///
    /// If Docker's configuration is invalid, or a credential helper fails.
    pub async fn find(project: &str, images: &[String]) -> Result<Option<Self>> {
        let mut logins = Vec::new();
        for registry in registries(images) {
            let failed = |cause| Error::failed(format!("read the login for `{registry}`"), cause);
            // The kubelet cannot use identity tokens.
            logins.extend(
                logins::find(registry)
                    .await
                    .map_err(failed)?
                    .filter(|one| !one.login.password.is_empty()),
            );
        }
        let name = format!("{}-registry-logins", project.replace('_', "-"));
        Ok((!logins.is_empty()).then_some(Self { name, logins }))
    }

    pub(crate) fn object(&self, instance: &str) -> Value {
        let mut config = json!({});
        for RegistryLogin { registry, username, password, .. } in
            self.logins.iter().map(|one| &one.login)
        {
            let address =
                if registry == DOCKER_HUB { "https://index.docker.io/v1/" } else { registry };
            config["auths"][address]["auth"] =
                BASE64.encode(format!("{username}:{password}").as_bytes()).into();
        }
        json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": self.name, "labels": {"app.kubernetes.io/instance": instance}},
            "type": "kubernetes.io/dockerconfigjson",
            "data": {".dockerconfigjson": BASE64.encode(config.to_string().as_bytes())},
        })
    }
}
