//! Asks registries for digests and tags (OCI Distribution). Checks request manifests with `HEAD`, which Docker Hub does
//! not count as a pull. Only an update, or an image of unknown origin, reads a manifest and its configuration.

mod auth;
mod session;
mod tags;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::join_all;
use ipnet::IpNet;

use self::session::Session;
use crate::checks::{Answer, Query, versions_of};
use crate::origin::Build;
use crate::services::{ImageName, Service};
use crate::store::Origin;
use crate::vetting::{self, Obstacle};
use muster_docker::dynamic::Engine;
use muster_docker::{Registries, logins};
use muster_model::{RegistryLogin, platform_fits, registry_of_image};

/// Docker's folder with the CAs of private registries.
const CERTIFICATES: &str = "/etc/docker/certs.d";
/// Number of pulls within a registry's rate limit that automatic updates leave to users.
const PULLS_RESERVED: u64 = 10;
/// Registries that list tags in the order of their creation, not by name.
const APPENDING: [&str; 2] = ["ghcr.io", "lscr.io"];

/// Why a registry did not answer a question. Contains nothing of its response body.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RegistryError {
    /// There was no response.
    #[error("cannot reach registry `{registry}`: {cause}")]
    Unreachable {
        /// The registry.
        registry: String,
        /// The error of the connection.
        cause: String,
    },
    /// The registry requires a login, or a different login.
    #[error("registry `{0}` denied access; run `muster image registry login {0}`")]
    Denied(String),
    /// The registry has received too many requests.
    #[error("registry `{0}` asked for a pause of {pause}", pause = muster_views::format_age(.1.as_secs()))]
    Throttled(String, Duration),
    /// The registry gave an unexpected response.
    #[error("registry `{0}` {1}")]
    Unexpected(String, String),
}

/// Connects to registries as the engine of this host would.
#[derive(Debug)]
pub struct Client {
    registries: Registries,
    logins: Vec<RegistryLogin>,
    certificates: PathBuf,
    appending: Vec<String>,
}

impl Client {
    /// Creates a client with the engine's settings and the cluster's logins.
    pub fn new(registries: Registries, logins: Vec<RegistryLogin>) -> Self {
        Self {
            registries,
            logins,
            certificates: CERTIFICATES.into(),
            appending: APPENDING.map(str::to_owned).into(),
        }
    }

    /// Answers queries: one request at a time for each registry, and none after it has asked for a pause or failed to
    /// respond.
    pub async fn ask(&self, queries: Vec<Query>) -> Vec<(Query, Answer)> {
        let mut by_registry: BTreeMap<String, Vec<Query>> = BTreeMap::new();
        for query in queries {
            let registry = registry_of_image(&query.last.repository).to_owned();
            by_registry.entry(registry).or_default().push(query);
        }
        let ask_one = async |queries: Vec<Query>| {
            let (mut answers, mut outage) = (Vec::new(), None);
            for query in queries {
                let mut answer = Answer::default();
                let error = match outage.clone() {
                    None => self.fill(&query, &mut answer).await.err(),
                    known => known,
                };
                answer.problem = error.as_ref().map(ToString::to_string);
                match &error {
                    Some(RegistryError::Throttled(_, pause)) => {
                        (answer.retry_after, outage) = (Some(*pause), error.clone());
                    }
                    Some(RegistryError::Unreachable { .. }) => outage = error,
                    Some(RegistryError::Denied(_) | RegistryError::Unexpected(..)) | None => {}
                }
                answers.push((query, answer));
            }
            answers
        };
        let mut tasks = Vec::new();
        for queries in by_registry.into_values() {
            tasks.push(ask_one(queries));
        }
        join_all(tasks).await.into_iter().flatten().collect()
    }

    async fn fill(&self, query: &Query, answer: &mut Answer) -> Result<(), RegistryError> {
        let mut session = self.open(&query.last.repository).await?;
        for (image, build) in &query.images {
            if let Some(build) = build.as_ref().filter(|it| !answer.origins.contains_key(&it.key)) {
                let origin = find_origin(&mut session, query, image, build).await?;
                answer.origins.insert(build.key.clone(), origin);
            }
        }
        let images = query.resolved(&answer.origins);
        for ImageName { tag, digest, .. } in &images {
            if !answer.digests.contains_key(tag) {
                answer.digests.insert(tag.clone(), session.digest(tag).await?);
            }
            let Some(digest) = digest.as_ref().filter(|it| !answer.has.contains_key(*it)) else {
                continue;
            };
            let is_known = answer.digests[tag].as_ref() == Some(digest) || query.knows(digest);
            answer.has.insert(digest.clone(), is_known || session.digest(digest).await?.is_some());
        }
        let registry = registry_of_image(&query.last.repository);
        let appends = self.appending.iter().any(|it| it == registry);
        tags::fill(&mut session, query, &versions_of(&images), appends, answer).await
    }

    /// Examines the image with this tag and digest, which is about to replace a service's image on a platform.
    ///
    /// # Errors
    ///
    /// Why it must not be installed.
    pub async fn vet(
        &self,
        service: &Service,
        tag: &str,
        digest: &str,
        platform: &str,
    ) -> Result<(), Obstacle> {
        let read = async {
            let mut session = self.open(&service.image.repository).await?;
            let old =
                match service.image.digest.as_ref().filter(|_| vetting::needs_running(service)) {
                    Some(running) => session.config(running, platform).await?,
                    None => None,
                };
            Ok((old, session.config(digest, platform).await?))
        };
        let (old, new) = read.await.map_err(|error: RegistryError| error.to_string())?;
        let new =
            new.ok_or_else(|| format!("the registry has no configuration of it for `{platform}`"))?;
        vetting::objection(service, tag, old.as_ref(), &new)
            .map_or(Ok(()), |it| Err(Obstacle::Unfit(it)))
    }

    /// Returns the digest of an image that is about to be installed on hosts with these platforms.
    ///
    /// # Errors
    ///
    /// Why it should not be pulled now.
    pub async fn confirm(
        &self,
        engine: &dyn Engine,
        image: &ImageName,
        platforms: &[String],
    ) -> Result<String, String> {
        let mut session = self.open(&image.repository).await.map_err(|error| error.to_string())?;
        let digest = session.digest(&image.tag).await.map_err(|error| error.to_string())?;
        let digest = digest
            .filter(|digest| image.digest.as_ref().is_none_or(|known| known == digest))
            .ok_or("the tag has changed since the last check")?;
        if let Some(left) = session.pulls_left.filter(|left| *left <= PULLS_RESERVED) {
            return Err(format!("the registry's rate limit only allows {left} more pulls"));
        }
        let login = self.login(registry_of_image(&image.repository));
        let found = engine.registry_image(&format!("{image}@{digest}"), login).await;
        let offered = found.map_err(|error| error.sentence())?.platforms;
        let fits = |platform: &&String| offered.iter().any(|it| platform_fits(platform, it));
        match platforms.iter().find(|platform| !offered.is_empty() && !fits(platform)) {
            Some(platform) => Err(format!("it is not available for `{platform}`")),
            None => Ok(digest),
        }
    }

    fn login(&self, registry: &str) -> Option<&RegistryLogin> {
        self.logins.iter().find(|login| login.registry == registry)
    }

    async fn open(&self, repository: &str) -> Result<Session, RegistryError> {
        let registry = registry_of_image(repository);
        let address = address(registry);
        let is_loopback = address.is_some_and(|address| address.is_loopback());
        if !is_loopback && !self.registries.reaches_remote {
            let cause = "the container engine does not use remote registries".to_owned();
            return Err(RegistryError::Unreachable { registry: registry.to_owned(), cause });
        }
        let is_insecure = self.registries.insecure.iter().any(|entry| {
            let network = entry.parse::<IpNet>().ok().zip(address);
            entry == registry
                || network.is_some_and(|(network, address)| network.contains(&address))
        });
        let login = match self.login(registry) {
            Some(login) => Some(login.clone()),
            None => logins::find(registry).await.ok().flatten().map(|found| found.login),
        };
        Session::open(repository, login, &self.certificates, is_loopback || is_insecure).await
    }
}

/// Looks for a build in its registry: by the digests that the cluster has for it, and then under its tag.
async fn find_origin(
    session: &mut Session,
    query: &Query,
    image: &ImageName,
    build: &Build,
) -> Result<Origin, RegistryError> {
    let last = query.last.origins.get(&build.key);
    if let Some(found @ Origin::Registry(_)) = last {
        return Ok(found.clone());
    }
    let others = build.digests.iter().filter(|it| image.digest.as_ref() != Some(*it));
    let digests: Vec<_> = image.digest.iter().chain(others).collect();
    for digest in digests {
        if query.knows(digest) || session.digest(digest).await?.is_some() {
            return Ok(Origin::Registry(digest.clone()));
        }
    }
    let Some(digest) = session.digest(&image.tag).await? else { return Ok(Origin::Other(None)) };
    let other = Origin::Other(Some(digest.clone()));
    if last == Some(&other) {
        return Ok(other);
    }
    let config = session.config(&digest, &build.platform).await?;
    Ok(if config.is_some_and(|it| it.version() == build.version) {
        Origin::Registry(digest)
    } else {
        other
    })
}

/// Returns the address of a registry, if its name shows it.
fn address(registry: &str) -> Option<IpAddr> {
    let host = registry.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    match host.map_or(registry, |(host, _)| host) {
        "localhost" => Some([127, 0, 0, 1].into()),
        host => host.trim_matches(['[', ']']).parse().ok(),
    }
}

#[cfg(test)]
mod tests;
