//! Decides for each field of a revision whether viewers see all of it. The types are destructured, so a new field does
//! not compile until it is decided here. `_` means that it is public, unless a comment says otherwise.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::LazyLock;

use super::REDACTED;
use super::options::{
    driver_option, log_option, volume_option, without_query, without_url_credentials,
};
use muster_model::{
    AppData, Autoscale, Check, Checks, ContainerSpec, Deployment, DeviceRequest, HealthSpec, Hook,
    Hooks, Job, LanAttachment, LanNetwork, ManagedData, NetworkSpec, ProbeAction, Revision,
    ScaleMetric, ScaleRule, ServiceRules, Step, Templates, Tuning, VolumeSpec,
};

/// Replaces texts with what viewers see of them.
pub(super) fn hide(revision: &mut Revision, hides_variables: bool) {
    Visitor { hides_variables, visit: &mut |_, value, shown| *value = shown }.revision(revision);
}

/// Like [`hide`], but uses the text that `current` has in the same place if viewers cannot tell the two apart.
pub(super) fn replace_guesses(
    revision: &mut Revision,
    current: Option<&Revision>,
    hides_variables: bool,
) {
    let mut known = BTreeMap::new();
    let visit = &mut |place, value: &mut String, shown: String| {
        if *value != shown {
            known.insert((place, shown), std::mem::take(value));
        }
    };
    if let Some(current) = current {
        Visitor { hides_variables, visit }.revision(&mut current.clone());
    }
    let visit = &mut |place, value: &mut String, shown: String| {
        *value = known.remove(&(place, shown.clone())).unwrap_or(shown);
    };
    Visitor { hides_variables, visit }.revision(revision);
}

struct Visitor<'a> {
    hides_variables: bool,
    /// Gets the place of a text, the text, and what viewers see of it.
    visit: &'a mut dyn FnMut(Place, &mut String, String),
}

/// Identifies a text in a revision. A hash, because thousands of texts can be below one long name.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Place(u64);

impl Place {
    fn at(self, name: impl Hash) -> Self {
        // With a random key, nobody can make two places collide.
        static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
        Self(KEY.hash_one((self.0, name)))
    }
}

type Texts = BTreeMap<String, String>;

impl Visitor<'_> {
    fn text(&mut self, place: Place, value: &mut String, show: impl Fn(&str) -> String) {
        let shown = show(value);
        (self.visit)(place, value, shown);
    }

    fn map(&mut self, place: Place, all: &mut Texts, show: impl Fn(&str, &str) -> String) {
        for (name, value) in all {
            self.text(place.at(name), value, |value| show(name, value));
        }
    }

    fn labels(&mut self, place: Place, labels: &mut Texts) {
        self.map(place.at("labels"), labels, |_, value| without_url_credentials(value));
    }

    fn command<'v>(&mut self, place: Place, words: impl IntoIterator<Item = &'v mut String>) {
        for (index, word) in words.into_iter().enumerate() {
            self.text(place.at("command").at(index), word, without_url_credentials);
        }
    }

    fn environment(&mut self, place: Place, variables: &mut Texts) {
        if self.hides_variables {
            self.map(place.at("environment"), variables, |_, _| REDACTED.to_owned());
        }
    }

    fn revision(&mut self, revision: &mut Revision) {
        // `ids` replaces the ids in `parents` and `origin`.
        #[rustfmt::skip]
        let Revision {
            deployments, jobs, networks, volumes, data,
            app: _, sequence: _, parents: _, intent: _, origin: _,
        } = revision;
        let root = Place::default();
        for (name, deployment) in deployments {
            self.deployment(root.at("deployments").at(name.as_str()), deployment);
        }
        for (name, Job { deployment, manual: _, schedule: _ }) in jobs {
            self.deployment(root.at("jobs").at(name.as_str()), deployment);
        }
        for (key, network) in networks {
            let NetworkSpec { labels, name: _, internal: _, shared: _, ipv6: _, egress: _ } =
                network;
            self.labels(root.at("networks").at(key.as_str()), labels);
        }
        for (key, volume) in volumes {
            self.volume(root.at("volumes").at(key), volume);
        }
        let AppData { managed, folder: _, choices: _, anchors: _ } = data;
        for (name, ManagedData { spec, key: _, leader: _ }) in managed {
            self.volume(root.at("managed").at(name), spec);
        }
    }

    fn volume(&mut self, place: Place, volume: &mut VolumeSpec) {
        let VolumeSpec { name, driver, driver_opts, labels, external, backup: _, standby: _ } =
            volume;
        self.labels(place, labels);
        let show = |name: &str, value: &str| volume_option(driver.as_deref(), name, value);
        // The refusal of a changed volume may quote its options, so only an unchanged volume gets the options of
        // `current`.
        let shown = Vec::from_iter(driver_opts.iter().map(|(key, value)| (key, show(key, value))));
        let place = place.at((&*name, &*driver, *external, shown));
        self.map(place, driver_opts, show);
    }

    fn deployment(&mut self, place: Place, deployment: &mut Deployment) {
        // `credentials` hides `routes` and `middlewares`.
        #[rustfmt::skip]
        let Deployment {
            container, checks, autoscale, backup,
            routes: _, middlewares: _,
            replicas: _, depends_on: _, restart: _, placement: _, update: _, ports: _, networks: _,
            endpoint_mode: _, name_servers: _, affinity: _, rollback: _, attempt: _, order: _, joins: _,
            vertical: _, life: _, gang: _, reload: _, auto_update: _, held: _, request: _, container_name: _,
        } = deployment;
        self.container(place, container);
        let Checks { ready, live } = checks;
        ready.iter_mut().for_each(|check| self.check(place.at("ready"), check));
        live.iter_mut().for_each(|check| self.check(place.at("live"), check));
        autoscale.iter_mut().for_each(|rules| self.autoscale(place.at("autoscale"), rules));
        let ServiceRules { before, after, volumes: _ } = backup;
        self.hooks(place.at("before"), before);
        self.hooks(place.at("after"), after);
    }

    fn check(&mut self, place: Place, check: &mut Check) {
        #[rustfmt::skip]
        let Check { ask, interval_ms: _, timeout_ms: _, retries: _, start_period_ms: _, start_interval_ms: _ } = check;
        match ask {
            ProbeAction::Http { path, headers, port: _, tls: _, status: _ } => {
                self.text(place, path, without_query);
                self.map(place, headers, |_, _| REDACTED.to_owned());
            }
            ProbeAction::Exec { command } => self.command(place, command),
            ProbeAction::Tcp { port: _ } => {}
        }
    }

    fn autoscale(&mut self, place: Place, autoscale: &mut Autoscale) {
        #[rustfmt::skip]
        let Autoscale { rules, min: _, max: _, interval_ms: _, tolerance: _, up: _, down: _, asked: _ } = autoscale;
        for (index, ScaleRule { metric, target: _ }) in rules.iter_mut().enumerate() {
            match metric {
                ScaleMetric::Prometheus { url, name: _, labels: _, aggregate: _ }
                | ScaleMetric::Json { url, path: _ } => {
                    self.text(place.at(index), url, without_url_credentials);
                }
                ScaleMetric::Exec { command, service: _ } => self.command(place.at(index), command),
                ScaleMetric::Cpu
                | ScaleMetric::Memory
                | ScaleMetric::Connections
                | ScaleMetric::Requests
                | ScaleMetric::Concurrency => {}
            }
        }
    }

    fn hooks(&mut self, place: Place, hooks: &mut [Hook]) {
        for (index, hook) in hooks.iter_mut().enumerate() {
            let Hook { command, environment, user: _, privileged: _, working_dir: _ } = hook;
            self.command(place.at(index), command);
            self.environment(place.at(index), environment);
        }
    }

    fn container(&mut self, place: Place, container: &mut ContainerSpec) {
        // `redact_container` empties the secrets in `files` and `secret_variables`.
        #[rustfmt::skip]
        let ContainerSpec {
            command, entrypoint, environment, labels, health, logging, device_requests, tuning, hooks, templates, lans,
            files: _, secret_variables: _,
            image: _, pull_policy: _, user: _, group_add: _, working_dir: _, hostname: _, domainname: _, mounts: _,
            resources: _, stop_signal: _, stop_grace_ms: _, init: _, privileged: _, read_only: _, cap_add: _,
            cap_drop: _, security_opt: _, sysctls: _, ulimits: _, devices: _, extra_hosts: _, dns: _, dns_search: _,
            dns_opt: _, shm_size: _, tty: _, stdin_open: _, stdin_once: _, pid: _, ipc: _, userns: _,
            network_mode: _, runtime: _, expose: _, oom_score_adj: _,
        } = container;
        self.command(place, command.iter_mut().flatten());
        self.command(place.at("entrypoint"), entrypoint.iter_mut().flatten());
        self.environment(place, environment);
        self.labels(place, labels);
        if let Some(health) = health {
            #[rustfmt::skip]
            let HealthSpec { test, interval_ms: _, timeout_ms: _, retries: _, start_period_ms: _, start_interval_ms: _ } = health;
            self.command(place.at("health"), test.iter_mut().flatten());
        }
        if let Some((driver, options)) = logging {
            self.map(place.at("logging").at(driver), options, log_option);
        }
        for request in device_requests {
            let DeviceRequest { options, share: _, capabilities: _, driver: _ } = request;
            // Never uses the options of `current`, which a refusal could print.
            options.iter_mut().for_each(|(name, value)| *value = driver_option(name, value));
        }
        self.tuning(place, tuning);
        let Hooks { pre_start, post_start, pre_stop } = hooks;
        for (index, step) in pre_start.iter_mut().enumerate() {
            let Step { container, networks: _, per_replica: _ } = step;
            self.container(place.at("pre_start").at(index), container);
        }
        self.hooks(place.at("post_start"), post_start);
        self.hooks(place.at("pre_stop"), pre_stop);
        if let Some(Templates { labels, service: _, slot: _ }) = templates {
            // Never uses the labels of `current`, which the name of a volume could print.
            labels.values_mut().for_each(|value| *value = without_url_credentials(value));
        }
        for (key, lan) in lans {
            let LanAttachment { network, external: _, ipv4: _, ipv6: _, mac: _ } = lan;
            let LanNetwork { options, driver: _, pools: _ } = network;
            self.map(place.at("lans").at(key.as_str()), options, driver_option);
        }
    }

    fn tuning(&mut self, place: Place, tuning: &mut Tuning) {
        #[rustfmt::skip]
        let Tuning {
            annotations, storage_opt,
            cgroup: _, cgroup_parent: _, cpu_period: _, cpu_quota: _, cpu_rt_period: _, cpu_rt_runtime: _, cpuset: _,
            device_cgroup_rules: _, memory_swap: _, memory_swappiness: _, oom_kill_disable: _, uts: _, block_io: _,
        } = tuning;
        self.labels(place.at("annotations"), annotations);
        self.map(place.at("storage_opt"), storage_opt, driver_option);
    }
}
