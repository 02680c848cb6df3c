//! The image and the policy of each service that runs.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::lineage::last_good;
use crate::origin::{self, Build};
use crate::store::{self, Origin};
use muster_logic::placement::spare_images::is_built_image;
use muster_logic::state::State;
use muster_model::{
    AppName, ContainerSpec, Intent, PullPolicy, ServiceName, StoredKind, UpdateLevel, UpdateRules,
    normal_reference, split_tag,
};

/// An image in a registry. It is displayed without its digest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageName {
    /// The image's name in the form in which Docker lists it.
    pub repository: String,
    /// The image's tag.
    pub tag: String,
    /// The image's digest, if it is known.
    pub digest: Option<String>,
}

impl ImageName {
    /// Returns the image of a container, with the digest in its reference or its pin.
    pub fn of(container: &ContainerSpec) -> Self {
        let (name, digest) = match container.image.split_once('@') {
            Some((name, digest)) => (name, Some(digest.to_owned())),
            None => (container.image.as_str(), container.image_pin().and_then(|pin| pin.digest)),
        };
        let name = normal_reference(name);
        let (repository, tag) = split_tag(&name);
        Self { repository: repository.to_owned(), tag: tag.to_owned(), digest }
    }

    /// Returns the image's reference with tag and digest.
    pub fn exact(&self) -> String {
        self.digest.as_ref().map_or_else(|| self.to_string(), |digest| format!("{self}@{digest}"))
    }

    /// Returns the image's key in [`Check::compared`](crate::store::Check::compared).
    pub(crate) fn key(&self) -> Option<String> {
        Some(format!("{}@{}", self.tag, self.digest.as_ref()?))
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)
    }
}

/// A service or job of a running app.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Service {
    /// The service's app.
    pub app: AppName,
    /// The service's name.
    pub name: ServiceName,
    /// The image that runs. Without a digest, it is not known to come from a registry.
    pub image: ImageName,
    /// Whether that digest was given by the registry, not by a host.
    pub is_from_registry: bool,
    /// What to look for in the registry if the digest came from a host.
    pub build: Option<Build>,
    /// When the image was built, in seconds since 1970.
    pub created: Option<u64>,
    /// The reference in the service's Compose file.
    pub file: String,
    /// How far the service is updated.
    pub level: UpdateLevel,
    /// Whether the service's Compose file sets the level.
    pub has_own_level: bool,
    /// Another tool's label, such as Watchtower's, that opts the service out of updates.
    pub opt_out: Option<&'static str>,
    /// The service's rules, including inherited rules.
    pub rules: UpdateRules,
    /// The time between checks that the service's `pull_policy` asks for.
    pub interval: Option<Duration>,
    /// Whether the service's app follows a Git branch.
    pub follows_git: bool,
}

/// Returns true if any service may need a check without a user asking for one. This is cheap.
pub fn is_watching(state: &State) -> bool {
    let policy = store::policy(state);
    let winners = state.apps().filter_map(|app| state.winner(app));
    let mut all = winners.flat_map(|winner| winner.all_deployments()).map(|(_, it)| it);
    policy.weekly_report == Some(true)
        || policy.rules.level > Some(UpdateLevel::Off)
        || all.any(|it| {
            it.auto_update.level > Some(UpdateLevel::Off) || it.container.pull_interval().is_some()
        })
}

/// Returns the services of all running apps, sorted by app.
pub fn all(state: &State) -> Vec<Service> {
    state.apps().flat_map(|app| of_app(state, app)).collect()
}

/// Returns the services of an app, if it runs.
pub fn of_app(state: &State, app: &AppName) -> Vec<Service> {
    let running = state.winner(app).filter(|winner| winner.intent == Intent::Run);
    let Some(winner) = running.filter(|winner| winner.unfinished_restore().is_none()) else {
        return Vec::new();
    };
    let defaults = store::policy(state).rules;
    let follows_git = state.stored().any(|(name, _)| {
        name.kind == StoredKind::Git && name.name.split('.').next() == Some(app.as_str())
    });
    let services = winner.all_deployments().map(|(name, wanted)| {
        let running = &last_good(state, app, name).unwrap_or(wanted).container;
        let mut image = ImageName::of(running);
        let build =
            origin::build(state, app, name, running).filter(|_| !is_built_image(&running.image));
        if let Some(build) = &build {
            let check = store::check(state, &image.repository).unwrap_or_default();
            image.digest = match check.origins.get(&build.key) {
                Some(Origin::Registry(digest)) => Some(digest.clone()),
                Some(Origin::Other(_)) | None => image.digest.or(build.digests.first().cloned()),
            };
        }
        let own_level = wanted.auto_update.level;
        let opt_out = UpdateLevel::opt_out(&wanted.container.labels)
            .filter(|_| own_level <= Some(UpdateLevel::Off));
        let interval = wanted.container.pull_interval();
        let of_pull_policy = interval.map(|_| UpdateLevel::Digest);
        Service {
            app: app.clone(),
            name: name.clone(),
            is_from_registry: origin::is_from_registry(running),
            created: match &build {
                Some(build) => build.version.created(),
                None => origin::created(state, &image.exact()),
            },
            build: build
                .filter(|_| image.digest.is_some() || running.pull_policy != PullPolicy::Never),
            image,
            file: running
                .image_source()
                .map_or_else(|| normal_reference(&running.image), |it| it.file),
            level: own_level
                .or(defaults.level.max(of_pull_policy).filter(|_| opt_out.is_none()))
                .unwrap_or_default(),
            has_own_level: own_level.is_some(),
            opt_out,
            rules: wanted.auto_update.or(&defaults),
            interval,
            follows_git,
        }
    });
    services.collect()
}
