//! Limits for the size of an app, so that no revision makes an agent run out of memory or time. They apply to new
//! revisions only: stored revisions are never checked.

mod footprint;
mod work;

use std::ops::RangeInclusive;

pub use self::footprint::Footprint;
use super::{Deployment, Matcher, Replicas, Revision, ServiceName};
use crate::DataChoice;

/// Maximum size of an app as JSON, in which the content of files is in base64.
pub const BYTES_MAX: u64 = 64 << 20;
/// Maximum number of JSON values. A parsed one takes up to 100 bytes.
pub const VALUES_MAX: u64 = 1_000_000;
/// Maximum number of non-empty JSON objects and arrays. A parsed one takes up to a kilobyte.
pub const COLLECTIONS_MAX: u64 = 125_000;
/// Maximum number of services and jobs, and of volumes.
pub const SERVICES_MAX: u64 = 10_000;
/// Maximum number of networks.
pub const NETWORKS_MAX: u64 = 1_000;
/// Maximum length of a name in bytes, as for a file. Plans repeat names for each replica.
pub const NAME_MAX: usize = 255;
/// Maximum number of replicas of a service; more is probably a typo.
pub const REPLICAS_MAX: u32 = 10_000;
/// Maximum number of replicas of all services. The coordinator plans them at once.
pub const APP_REPLICAS_MAX: u64 = 50_000;
/// Maximum size of the settings of all replicas and sites. Plans and rules repeat parts of them.
pub const EXPANDED_MAX: u64 = 128 << 20;
/// Maximum size of the files of all replicas. Each container gets a copy.
pub const EXPANDED_FILES_MAX: u64 = 8 << 30;
/// Maximum number of mounts of a container.
pub const MOUNTS_MAX: u64 = 1_000;
/// Maximum number of services that one reaches through `volumes_from`, directly or not.
pub const VOLUMES_FROM_MAX: usize = 32;
/// Maximum number of mounts of services with templates, counted for each replica.
pub const REPLICA_MOUNTS_MAX: u64 = 50_000;
/// Maximum number of published ports.
pub const PORTS_MAX: u64 = 100_000;
/// Maximum number of sites, counted for each host name and path.
pub const ADDRESSES_MAX: u64 = 50_000;
/// Maximum number of regular expressions in routes. The ingress of each host compiles them.
pub const REGEXES_MAX: u64 = 2_000;
/// Maximum size of the labels for Traefik and Caddy, counted for each host name and router that they apply to.
pub const EXPANDED_LABELS_MAX: u64 = 16 << 20;
/// Maximum number of schedules of all jobs. Every plan evaluates them.
pub const SCHEDULES_MAX: u64 = 1_000;
/// Maximum number of autoscaling rules of a service. Each is queried every few seconds.
pub const SCALE_RULES_MAX: usize = 16;
/// Valid intervals of autoscaling in milliseconds. Hosts do not measure more often.
pub const SCALE_INTERVALS_MS: RangeInclusive<u64> = 1_000..=3_600_000;
/// Valid intervals of health checks in milliseconds.
pub const CHECK_INTERVALS_MS: RangeInclusive<u64> = 100..=24 * 3_600_000;
/// Valid numbers of standby copies of a volume.
pub const STANDBY_COPIES: RangeInclusive<u64> = 1..=9;
/// Valid times between updates of a standby copy, in seconds.
pub const STANDBY_INTERVALS: RangeInclusive<u64> = 10..=24 * 3_600;
/// Maximum length of a schedule with its time zone, and of an update window, in bytes.
pub const SCHEDULE_BYTES_MAX: usize = 1_024;
/// Maximum duration in years, which is more than Compose can express. Adding it to a time cannot overflow.
pub const DURATION_YEARS_MAX: u64 = 300;
/// Maximum length of a path in bytes, as in Linux. The core looks up each of its parents.
pub const PATH_MAX: usize = 4_096;
/// Maximum number of volumes and folders that ask for standby copies. Grouping them takes quadratic time.
pub const STANDBY_VOLUMES_MAX: u64 = 1_000;
/// Maximum number of labels and options of a volume. Each replica gets a copy.
pub const VOLUME_SETTINGS_MAX: u64 = 1_000;
/// Maximum number of constraints, of aliases, of networks, of devices, of hooks, and of labels for templates of a service.
pub const LIST_MAX: usize = 1_000;
/// Maximum number of placement preferences, and of autoscaling steps in one direction.
pub const SHORT_LIST_MAX: usize = 64;
/// Maximum number of services that join the network of one service.
pub const COMPANIONS_MAX: u64 = 256;
/// Maximum number of dependencies, counted for the replicas of both services. Every plan may check them.
pub const DEPENDENCIES_MAX: u64 = 1_000_000;
/// Maximum number of aliases, counted for each replica. The DNS server of each host has them.
pub const ALIASES_MAX: u64 = 250_000;
/// Maximum [cost](crate::template_cost) of the templates of all replicas.
pub const TEMPLATES_MAX: u64 = 256 << 20;
/// Maximum size of the conditions and redirects of a site. Parsing a regular expression takes many times its size.
pub const RULE_BYTES_MAX: u64 = 1 << 20;

/// A limit that an app exceeds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Limit {
    #[error("an app can be at most {} MiB with its configs and secrets", BYTES_MAX >> 20)]
    Bytes,
    #[error("an app can have at most {VALUES_MAX} values in {COLLECTIONS_MAX} lists and mappings")]
    Values,
    #[error("an app can have at most {SERVICES_MAX} services and jobs")]
    Services,
    #[error("an app can have at most {SERVICES_MAX} volumes")]
    Volumes,
    #[error("an app can have at most {NETWORKS_MAX} networks")]
    Networks,
    #[error("the name of an app, service, network or volume can have at most {NAME_MAX} bytes")]
    Name,
    #[error("a service can have at most {REPLICAS_MAX} replicas")]
    Replicas,
    #[error("an app can have at most {APP_REPLICAS_MAX} replicas")]
    AppReplicas,
    #[error("the settings of all replicas can total at most {} MiB", EXPANDED_MAX >> 20)]
    Expanded,
    #[error("the files of all replicas can total at most {} GiB", EXPANDED_FILES_MAX >> 30)]
    ExpandedFiles,
    #[error("a container can have at most {MOUNTS_MAX} mounts")]
    Mounts,
    #[error("a service can use the volumes of at most {VOLUMES_FROM_MAX} others")]
    VolumesFrom,
    #[error("replicas with templates can have at most {REPLICA_MOUNTS_MAX} mounts in total")]
    ReplicaMounts,
    #[error("an app can publish at most {PORTS_MAX} ports")]
    Ports,
    #[error("an app can have at most {ADDRESSES_MAX} sites")]
    Addresses,
    #[error("the sites of an app can have at most {REGEXES_MAX} regular expressions")]
    Regexes,
    #[error("labels for proxies can expand to at most {} MiB of routes", EXPANDED_LABELS_MAX >> 20)]
    ExpandedLabels,
    #[error("the jobs of an app can have at most {SCHEDULES_MAX} schedules")]
    Schedules,
    #[error("autoscaling can have at most {SCALE_RULES_MAX} rules, and an interval of 1 s to 1 h")]
    Autoscale,
    #[error("a health check interval must be between 100 ms and 24 h")]
    CheckInterval,
    #[error("a volume can have 1 to {} standby copies", STANDBY_COPIES.end())]
    StandbyCopies,
    #[error("the time between updates of a standby copy must be between 10 s and 24 h")]
    StandbyInterval,
    #[error("a schedule is invalid or never due")]
    InvalidSchedule,
    #[error("a schedule or an update window can have at most {SCHEDULE_BYTES_MAX} bytes")]
    ScheduleLength,
    #[error("a duration can be at most {DURATION_YEARS_MAX} years")]
    Duration,
    #[error(
        "a service can have at most {LIST_MAX} each of constraints, aliases, networks, devices, hooks and labels for templates"
    )]
    List,
    #[error("a service can have at most {SHORT_LIST_MAX} placement preferences or scaling steps")]
    ShortList,
    #[error("at most {COMPANIONS_MAX} services can join the network of one")]
    Companions,
    #[error("all replicas can have at most {DEPENDENCIES_MAX} dependencies in total")]
    Dependencies,
    #[error("all replicas can have at most {ALIASES_MAX} aliases in total")]
    Aliases,
    #[error("the templates of all replicas can expand to at most {} MiB", TEMPLATES_MAX >> 20)]
    Templates,
    #[error("the conditions of a site can be at most {} MiB", RULE_BYTES_MAX >> 20)]
    Rule,
    #[error("a path can have at most {PATH_MAX} bytes")]
    Path,
    #[error("at most {STANDBY_VOLUMES_MAX} volumes of an app can have `x-standby`")]
    StandbyVolumes,
    #[error("a volume can have at most {VOLUME_SETTINGS_MAX} labels and options")]
    VolumeSettings,
}

impl Limit {
    /// Returns what the user can do about the limit.
    pub fn hint(self) -> &'static str {
        match self {
            Self::Bytes | Self::ExpandedFiles => {
                "put large files in an image or a volume; a file counts once per container"
            }
            Self::Name => "use a shorter name",
            Self::Replicas
            | Self::AppReplicas
            | Self::Expanded
            | Self::ReplicaMounts
            | Self::Dependencies
            | Self::Aliases => "use fewer replicas; with `x-autoscale`, its `max` counts",
            Self::VolumesFrom => "list the volumes instead of using `volumes_from`",
            Self::Mounts => "mount a folder instead of its files",
            Self::InvalidSchedule => "use a time that exists; `muster check` shows the reason",
            Self::ScheduleLength
            | Self::List
            | Self::ShortList
            | Self::Rule
            | Self::Path
            | Self::VolumeSettings => "shorten it",
            Self::Templates => "use fewer replicas, or templates without `range`",
            Self::Autoscale
            | Self::CheckInterval
            | Self::StandbyCopies
            | Self::StandbyInterval
            | Self::Duration => "use a value in that range",
            Self::Values
            | Self::Services
            | Self::Volumes
            | Self::Networks
            | Self::Ports
            | Self::Addresses
            | Self::Regexes
            | Self::ExpandedLabels
            | Self::Companions
            | Self::StandbyVolumes
            | Self::Schedules => "split the app",
        }
    }

    /// Returns this limit as an error if `amount` is above `max`.
    ///
    /// # Errors
    ///
    /// If it is.
    pub fn check(self, amount: u64, max: u64) -> Result<(), Self> {
        self.unless(amount <= max)
    }

    fn unless(self, is_within: bool) -> Result<(), Self> {
        if is_within { Ok(()) } else { Err(self) }
    }
}

/// Why a revision is too large.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LimitExceeded {
    /// The limit.
    pub limit: Limit,
    /// The service or job that exceeds the limit, if the limit concerns services or jobs.
    pub service: Option<ServiceName>,
}

/// Checks all limits, without expanding anything that is not known to be within them. Global services count once for
/// each of `n_hosts`.
///
/// # Errors
///
/// The first limit that is exceeded.
pub fn check(revision: &Revision, n_hosts: usize) -> Result<(), LimitExceeded> {
    let of_app = |limit| LimitExceeded { limit, service: None };
    check_app(revision).map_err(of_app)?;
    let mut totals = Totals::default();
    for (name, deployment) in revision.all_deployments() {
        let added = totals.add(deployment, n_replicas(revision, deployment, n_hosts));
        added.map_err(|limit| LimitExceeded { limit, service: Some(name.clone()) })?;
    }
    Footprint::of(revision).check().map_err(of_app)?;
    work::check(revision, n_hosts)?;
    check_expanded_names(revision).map_err(of_app)
}

fn check_app(revision: &Revision) -> Result<(), Limit> {
    let Revision { app, deployments, jobs, networks, volumes, .. } = revision;
    Limit::Services.check((deployments.len() + jobs.len()) as u64, SERVICES_MAX)?;
    Limit::Volumes.check(volumes.len() as u64, SERVICES_MAX)?;
    Limit::Networks.check(networks.len() as u64, NETWORKS_MAX)?;
    let n_schedules = jobs.values().map(|job| job.schedule.len() as u64).sum();
    Limit::Schedules.check(n_schedules, SCHEDULES_MAX)?;
    let names = (revision.all_deployments().map(|(name, _)| name.as_str()))
        .chain(networks.iter().flat_map(|(key, spec)| [key.as_str(), spec.name.as_str()]))
        .chain(volumes.iter().flat_map(|(key, spec)| [key.as_str(), spec.name.as_str()]));
    if names.chain([app.as_str()]).any(|name| name.len() > NAME_MAX) {
        return Err(Limit::Name);
    }
    let chosen = revision.data.choices.values().filter_map(|choice| match choice {
        DataChoice::Rules(rules) => Some(*rules),
        DataChoice::Include | DataChoice::Exclude => None,
    });
    for spec in volumes.values() {
        let n_settings = (spec.labels.len() + spec.driver_opts.len()) as u64;
        Limit::VolumeSettings.check(n_settings, VOLUME_SETTINGS_MAX)?;
        Limit::Path.unless(spec.bound_path().is_none_or(|path| path.len() <= PATH_MAX))?;
    }
    Limit::Path.unless(revision.data.choices.keys().all(|path| path.len() <= PATH_MAX))?;
    for (count, rules) in (1..).zip(volumes.values().filter_map(|spec| spec.standby).chain(chosen))
    {
        Limit::StandbyVolumes.check(count, STANDBY_VOLUMES_MAX)?;
        Limit::StandbyCopies.unless(STANDBY_COPIES.contains(&rules.copies.into()))?;
        Limit::StandbyInterval.unless(STANDBY_INTERVALS.contains(&rules.every))?;
    }
    Ok(())
}

/// Like [`peak_replicas`], but the services of a pod have as many replicas as its main service.
fn n_replicas(revision: &Revision, deployment: &Deployment, n_hosts: usize) -> u64 {
    let main = deployment.joins.as_ref().and_then(|name| revision.deployments.get(name));
    peak_replicas(deployment, n_hosts).max(main.map_or(1, |it| peak_replicas(it, n_hosts)))
}

/// Returns the highest number of replicas that a deployment can reach, and at least 1.
fn peak_replicas(deployment: &Deployment, n_hosts: usize) -> u64 {
    let scaled = deployment.autoscale.as_ref().map_or(0, |rules| rules.max);
    match deployment.replicas {
        Replicas::Count(count) => u64::from(count.max(scaled)).max(1),
        Replicas::Global => (n_hosts as u64).max(1),
    }
}

/// Sums over the deployments of an app. None can overflow, because each is checked as it grows.
#[derive(Default)]
struct Totals {
    replicas: u64,
    ports: u64,
    addresses: u64,
    regexes: u64,
    replica_mounts: u64,
    expanded: u64,
    expanded_files: u64,
}

impl Totals {
    fn add(&mut self, deployment: &Deployment, n_replicas: u64) -> Result<(), Limit> {
        let grow = |total: &mut u64, amount: u64, limit: Limit, max: u64| {
            *total = total.saturating_add(amount);
            limit.check(*total, max)
        };
        Limit::Replicas.check(n_replicas, REPLICAS_MAX.into())?;
        grow(&mut self.replicas, n_replicas, Limit::AppReplicas, APP_REPLICAS_MAX)?;
        grow(&mut self.ports, deployment.ports.len() as u64, Limit::Ports, PORTS_MAX)?;
        check_intervals(deployment)?;
        for container in deployment.containers() {
            Limit::Mounts.check(container.mounts.len() as u64, MOUNTS_MAX)?;
        }
        if deployment.container.templates.is_some() {
            let n_mounts = n_replicas * deployment.mounts().count() as u64;
            grow(&mut self.replica_mounts, n_mounts, Limit::ReplicaMounts, REPLICA_MOUNTS_MAX)?;
        }
        for route in &deployment.routes {
            let (n_hosts, n_paths) =
                (route.hosts.len().max(1) as u64, route.paths.len().max(1) as u64);
            grow(&mut self.addresses, n_hosts * n_paths, Limit::Addresses, ADDRESSES_MAX)?;
            let n_redirects = route.rule.as_ref().map_or(0, |rule| rule.redirects.len() as u64);
            let n_regexes = n_redirects + route.matcher().map_or(0, Matcher::n_regexes);
            grow(&mut self.regexes, n_regexes, Limit::Regexes, REGEXES_MAX)?;
            let bytes = n_hosts * Footprint::of(&route.paths).bytes
                + n_paths * Footprint::of(&route.hosts).bytes;
            grow(&mut self.expanded, bytes, Limit::Expanded, EXPANDED_MAX)?;
        }
        let files = deployment.containers().flat_map(|container| &container.files);
        let files: u64 = files.map(|file| file.content.len() as u64).sum();
        let settings = Footprint::of(deployment).bytes.saturating_sub(files);
        grow(&mut self.expanded, n_replicas * settings, Limit::Expanded, EXPANDED_MAX)?;
        grow(&mut self.expanded_files, n_replicas * files, Limit::ExpandedFiles, EXPANDED_FILES_MAX)
    }
}

/// A Compose file cannot have other values, but a request to the API can.
fn check_intervals(deployment: &Deployment) -> Result<(), Limit> {
    let checks = deployment.checks.ready.iter().chain(&deployment.checks.live);
    let mut intervals = checks.flat_map(|check| [check.interval_ms, check.start_interval_ms]);
    if !intervals.all(|interval| CHECK_INTERVALS_MS.contains(&interval)) {
        return Err(Limit::CheckInterval);
    }
    let is_valid = deployment.autoscale.as_ref().is_none_or(|autoscale| {
        autoscale.rules.len() <= SCALE_RULES_MAX
            && SCALE_INTERVALS_MS.contains(&autoscale.interval_ms)
    });
    if is_valid { Ok(()) } else { Err(Limit::Autoscale) }
}

/// Checks the names of the volumes of each replica, since a short template can yield a long name.
fn check_expanded_names(revision: &Revision) -> Result<(), Limit> {
    for (_, deployment) in revision.all_deployments() {
        let specs = deployment.volumes().into_iter().filter_map(|key| revision.volumes.get(key));
        for spec in specs.filter(|spec| spec.name.contains("{{")) {
            let indexes =
                (1..=peak_replicas(deployment, 1)).filter_map(|index| u32::try_from(index).ok());
            let mut values =
                indexes.filter_map(|index| deployment.template_values(&revision.app, index, None));
            if values.any(|values| values.fill(&spec.name).len() > NAME_MAX) {
                return Err(Limit::Name);
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
