//! A container engine as a state machine in virtual time, for the simulator. Deterministic: the same calls at the same
//! times have the same results.
//!
//! No processes are started. The image or command of a container defines its behaviour.

mod compose;
mod exec;
mod images;
mod limits;
mod logs;
mod names;
mod renumber;
mod secrets;
mod signals;
mod volumes;

pub use self::logs::FakeLine;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::Duration;

use super::image::FakeImage;
use super::process::Process;
use crate::{
    CreateContainer, CreateNetwork, CreateVolume, EngineError, EngineInfo, ImageInfo, Labelled,
};
use muster_model::{ComposeContainer, Container, ContainerState, Limits, Moment, PreStopHooks};

/// A container of a [`FakeHost`].
#[derive(Debug, Clone, PartialEq)]
pub(super) struct FakeContainer {
    pub(super) request: CreateContainer,
    pub(super) addresses: BTreeMap<String, Ipv4Addr>,
    pub(super) process: Process,
    pub(super) limits: Limits,
    /// See [`Container::files`].
    pub(super) files: Option<String>,
    /// The container's current name.
    pub(super) name: String,
    pub(super) created: Moment,
    /// Whether the container was stopped since its last start; see [`Container::was_stopped`].
    pub(super) was_stopped: bool,
}

/// The engine of a host.
#[derive(Debug, Clone, PartialEq)]
pub struct FakeHost {
    info: EngineInfo,
    now: Moment,
    up: bool,
    version: u64,
    n_created: u64,
    n_started: u32,
    images: BTreeMap<String, FakeImage>,
    registry: BTreeMap<String, FakeImage>,
    networks: BTreeMap<String, CreateNetwork>,
    volumes: BTreeMap<String, CreateVolume>,
    containers: BTreeMap<String, FakeContainer>,
    /// Commands that were run in containers: time, container, and command.
    executed: Vec<(Moment, String, Vec<String>)>,
    n_steps: u64,
    /// Containers that do not respond to probes.
    unresponsive: BTreeSet<String>,
    /// Whether changing limits fails.
    fixed_limits: bool,
    /// Log lines of containers in addition to their image's script.
    written: BTreeMap<String, Vec<FakeLine>>,
    signals: Vec<(String, String)>,
    /// Containers of Docker Compose.
    compose: Vec<ComposeContainer>,
}

impl FakeHost {
    /// Creates an empty engine.
    pub fn new(info: EngineInfo) -> Self {
        Self {
            info,
            now: Moment::default(),
            up: true,
            version: 0,
            n_created: 0,
            n_started: 0,
            images: BTreeMap::new(),
            registry: BTreeMap::new(),
            networks: BTreeMap::new(),
            volumes: BTreeMap::new(),
            containers: BTreeMap::new(),
            executed: Vec::new(),
            n_steps: 0,
            unresponsive: BTreeSet::new(),
            fixed_limits: false,
            written: BTreeMap::new(),
            signals: Vec::new(),
            compose: Vec::new(),
        }
    }

    /// Advances the time, which never goes back.
    pub fn tick(&mut self, now: Moment) {
        let before = self.now;
        self.now = before.max(now);
        let changed = self.containers.values().any(|c| c.process.changes_within(before, self.now));
        self.version += u64::from(changed);
    }

    /// Returns the time of the next automatic change.
    pub fn next_change(&self) -> Option<Moment> {
        self.containers.values().filter_map(|c| c.process.next_change(self.now)).min()
    }

    /// Returns a number that increases with each change that causes an event.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Sets the number of the next container, so that ids are unique across hosts.
    pub fn number_from(&mut self, number: u64) {
        self.n_created = number;
    }

    /// Sets whether the engine responds. Containers keep running if it does not.
    pub fn set_up(&mut self, up: bool) {
        self.version += u64::from(self.up != up);
        self.up = up;
    }

    /// Restarts the machine: all processes are killed, as after a power failure.
    pub fn power_cycle(&mut self) {
        let now = self.now;
        for container in self.containers.values_mut() {
            container.process.kill(now);
            // These files were in memory.
            container.files = None;
            container.was_stopped = false;
        }
        self.version += 1;
    }

    /// Kills the process of a container from outside, like `kill -9`.
    pub fn kill(&mut self, id: &str) {
        let now = self.now;
        if let Some(container) = self.containers.get_mut(id) {
            container.process.kill(now);
            self.version += 1;
        }
    }

    /// Makes the health check of a container fail until it is restarted.
    pub fn sicken(&mut self, id: &str) {
        if let Some(container) = self.containers.get_mut(id) {
            container.process.make_unhealthy();
            self.version += 1;
        }
    }

    /// Like [`FakeHost::containers`], but returns the actual state at `now`, whether the engine responds or not.
    pub fn truth(&self, now: Moment) -> Vec<Container> {
        let containers = self.containers.iter();
        containers.map(|(id, container)| self.observe(id, container, now)).collect()
    }

    /// Adds an image to the host.
    pub fn add_image(&mut self, reference: &str, image: FakeImage) {
        self.images.insert(reference.to_owned(), image);
    }

    /// Adds an image to the registry used by [`FakeHost::pull`].
    pub fn add_to_registry(&mut self, reference: &str, image: FakeImage) {
        self.registry.insert(reference.to_owned(), image);
    }

    /// Returns an image, to be added to another host.
    pub fn export(&self, reference: &str) -> Result<FakeImage, EngineError> {
        self.check()?;
        self.images.get(reference).cloned().ok_or_else(|| no_image(reference))
    }

    fn check(&self) -> Result<(), EngineError> {
        if self.up {
            return Ok(());
        }
        Err(EngineError::Unreachable {
            socket: "fake".to_owned(),
            detail: "connection refused".to_owned(),
        })
    }

    /// Implements [`Engine::info`](crate::Engine::info).
    pub fn info(&self) -> Result<EngineInfo, EngineError> {
        self.check().map(|()| self.info.clone())
    }

    /// Implements [`Engine::image`](crate::Engine::image).
    pub fn image(&self, reference: &str) -> Result<Option<ImageInfo>, EngineError> {
        self.check()?;
        Ok(self.images.get(reference).map(|image| ImageInfo {
            id: format!("fake:{reference}"),
            platform: image.platform.clone(),
            volumes: BTreeSet::new(),
        }))
    }

    /// Implements [`Engine::images`](crate::Engine::images).
    pub fn images(&self) -> Result<BTreeSet<String>, EngineError> {
        self.check().map(|()| self.images.keys().cloned().collect())
    }

    /// Implements [`Engine::ensure_network`](crate::Engine::ensure_network).
    pub fn ensure_network(&mut self, network: &CreateNetwork) -> Result<(), EngineError> {
        self.check()?;
        let name = &network.spec.name;
        let found = self.networks.get(name).map(|found| (found.subnet, &found.bridge));
        if found.is_some_and(|existing| existing != (network.subnet, &network.bridge)) {
            self.remove_network(name)?;
        }
        self.networks.insert(name.clone(), network.clone());
        Ok(())
    }

    /// Implements [`Engine::remove_network`](crate::Engine::remove_network).
    pub fn remove_network(&mut self, name: &str) -> Result<(), EngineError> {
        self.check()?;
        let now = self.now;
        let in_use =
            |c: &FakeContainer| c.process.is_running(now) && c.addresses.contains_key(name);
        if self.containers.values().any(in_use) {
            let detail = format!("network {name} has active endpoints");
            return Err(refused(&format!("remove network `{name}`"), 403, &detail));
        }
        self.networks.remove(name);
        Ok(())
    }

    /// Implements [`Engine::networks`](crate::Engine::networks).
    pub fn networks(&self) -> Result<Vec<Labelled>, EngineError> {
        self.check()?;
        let networks = self.networks.iter();
        Ok(networks.map(|(name, made)| labelled(name, &made.app, &made.key)).collect())
    }

    /// Implements [`Engine::containers`](crate::Engine::containers).
    pub fn containers(&self) -> Result<Vec<Container>, EngineError> {
        self.check()?;
        Ok(self.truth(self.now))
    }

    fn observe(&self, id: &str, container: &FakeContainer, now: Moment) -> Container {
        let request = &container.request;
        let is_running = container.process.is_running(now);
        Container {
            id: id.to_owned(),
            name: container.name.clone(),
            replica: request.replica.clone(),
            generation: request.generation,
            spec_hash: request.spec_hash.clone(),
            files: container.files.clone(),
            state: container.process.state(now),
            health: container.process.health(now),
            check: None,
            addresses: if is_running { container.addresses.clone() } else { BTreeMap::new() },
            image: request.spec.image.clone(),
            started: container.process.started(now),
            created: nanos(container.created),
            ended: container.process.ended(now).map_or(0, nanos),
            was_stopped: container.was_stopped
                && container.process.state(now).exit_code().is_some(),
            joins: request.joins.clone(),
            devices: request.device_ids(),
            step: request.step,
            farewell: PreStopHooks::of(&request.spec).filter(|_| request.step.is_none()),
            limits: container.limits,
            exposes: None,
            lan: None,
            ipv6: BTreeMap::new(),
        }
    }

    /// Like [`Engine::run`](crate::Engine::run). The process starts after its start delay.
    pub fn run(&mut self, request: &CreateContainer) -> Result<String, EngineError> {
        let id = self.create(request)?;
        self.start(&id).map(|()| id)
    }

    /// Implements [`ComposeEngine::create`](crate::ComposeEngine::create).
    pub fn create(&mut self, request: &CreateContainer) -> Result<String, EngineError> {
        self.check()?;
        if let Some(id) = self.find_existing(request)? {
            return Ok(id);
        }
        let image =
            self.images.get(&request.spec.image).ok_or_else(|| no_image(&request.spec.image))?;
        let behaviour = image.behaviour(request.spec.command.as_deref()).clone();
        let action = format!("start container `{}`", request.name);
        self.check_joined(request.joins.as_deref(), &action)?;
        if let Some(message) = &behaviour.fail_start {
            return Err(refused(&action, 400, message));
        }
        let mut addresses = BTreeMap::new();
        for network in &request.networks {
            addresses.insert(network.clone(), self.free_address(network, &action)?);
        }
        self.n_created += 1;
        self.n_steps += u64::from(request.step.is_some());
        // As with real engines, the first characters are unique.
        let id = format!("{:012x}{:052}", self.n_created, 0);
        let process = Process::new(behaviour, request.spec.health.as_ref());
        let resources = &request.spec.resources;
        let limits =
            Limits { cpu_millis: resources.cpu_limit_millis, memory: resources.memory_limit };
        let container = FakeContainer {
            request: request.clone(),
            addresses,
            process,
            limits,
            files: None,
            name: self.name_for(request),
            created: self.now,
            was_stopped: false,
        };
        self.containers.insert(id.clone(), container);
        Ok(id)
    }

    /// A shared network only exists while the container that owns it is running.
    fn check_joined(&self, joined: Option<&str>, action: &str) -> Result<(), EngineError> {
        let Some(name) = joined else { return Ok(()) };
        let is_match = |(id, c): &(&String, &FakeContainer)| **id == *name || c.name == *name;
        match self.containers.iter().find(is_match).map(|(_, joined)| joined) {
            Some(joined) if joined.process.is_running(self.now) => Ok(()),
            Some(_) => Err(refused(action, 409, "cannot join the network of what does not run")),
            None => Err(refused(action, 404, &format!("no such container: {name}"))),
        }
    }

    /// Returns the lowest free address of the network. The first one belongs to the bridge.
    fn free_address(&self, network: &str, action: &str) -> Result<Ipv4Addr, EngineError> {
        let missing = || refused(action, 404, &format!("network {network} not found"));
        let subnet = self.networks.get(network).ok_or_else(missing)?.subnet;
        let held: BTreeSet<_> =
            self.containers.values().filter_map(|c| c.addresses.get(network)).collect();
        let mut free = subnet.hosts().skip(1).filter(|address| !held.contains(address));
        free.next().ok_or_else(|| refused(action, 403, "no available IPv4 addresses"))
    }

    fn container_mut(&mut self, id: &str, action: &str) -> Result<&mut FakeContainer, EngineError> {
        self.check()?;
        let missing = || refused(action, 404, &format!("no such container: {id}"));
        self.containers.get_mut(id).ok_or_else(missing)
    }

    /// Implements [`Engine::start`](crate::Engine::start).
    pub fn start(&mut self, id: &str) -> Result<(), EngineError> {
        if self.switch_compose(id, true) {
            return Ok(());
        }
        let now = self.now;
        let action = format!("start container `{id}`");
        let joined = self.container_mut(id, &action)?.request.joins.clone();
        self.check_joined(joined.as_deref(), &action)?;
        self.n_started += 1;
        let nth = self.n_started;
        let container = self.container_mut(id, &action)?;
        if !container.process.is_running(now) {
            container.was_stopped = false;
        }
        container.process.start(now, nth);
        self.unresponsive.remove(id);
        self.version += 1;
        Ok(())
    }

    /// Sends the stop signal. Returns when the process will have exited.
    pub fn stop(&mut self, id: &str, grace: Duration) -> Result<Moment, EngineError> {
        let now = self.now;
        if self.switch_compose(id, false) {
            return Ok(now);
        }
        match self.container_mut(id, "stop") {
            Ok(container) => {
                container.was_stopped |= container.process.state(now).exit_code().is_none();
                let end = container.process.stop(now, grace);
                self.version += 1;
                Ok(end)
            }
            Err(EngineError::Refused { status: 404, .. }) => Ok(now),
            Err(error) => Err(error),
        }
    }

    /// Implements [`Engine::remove`](crate::Engine::remove).
    pub fn remove(&mut self, id: &str) -> Result<(), EngineError> {
        self.check()?;
        self.version += u64::from(self.containers.remove(id).is_some());
        Ok(())
    }

    /// Returns the output of a container so far: standard output, standard error.
    pub fn output(&self, id: &str) -> Result<(String, String), EngineError> {
        self.check()?;
        let missing = || refused("read logs", 404, &format!("no such container: {id}"));
        let container = self.containers.get(id).ok_or_else(missing)?;
        let wrote = container.process.state(self.now) != ContainerState::Created;
        Ok(if wrote { container.process.behaviour().output.clone() } else { Default::default() })
    }

    /// Returns the request with which a container was created.
    pub fn made(&self, id: &str) -> Option<&CreateContainer> {
        self.containers.get(id).map(|container| &container.request)
    }

    /// Returns the current time.
    pub fn now(&self) -> Moment {
        self.now
    }
}

pub(super) fn no_image(reference: &str) -> EngineError {
    EngineError::NoImage { reference: reference.to_owned(), detail: "no such image".to_owned() }
}

pub(super) fn refused(action: &str, status: u16, detail: &str) -> EngineError {
    EngineError::Refused { action: action.to_owned(), status, detail: detail.to_owned() }
}

/// Converts a time to nanoseconds. As with real engines, the start is not 0.
fn nanos(at: Moment) -> i64 {
    (at.0 as i64).saturating_mul(1_000_000).max(1)
}

fn labelled(name: &str, app: &str, key: &str) -> Labelled {
    Labelled { name: name.to_owned(), app: app.to_owned(), key: key.to_owned() }
}
