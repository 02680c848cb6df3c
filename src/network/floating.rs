//! The driver for floating addresses: reports what the kernel has, and executes the decisions of the election.
//!
//! [`interfaces`] assigns an address, [`neighbors`] probes and announces it, and [`drain`] keeps connections to the
//! previous holder working.

mod drain;
pub(crate) mod interfaces;
mod neighbors;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use self::drain::{Drain, Firewall};
use self::interfaces::{Interface, Location};
use self::neighbors::Neighbors;
use crate::{NetworkError, conntrack, send_if_changed};
use muster_model::{FloatingActions, FloatingAddress, FloatingLink, FloatingObservation};
use muster_runtime::subprocess;
use muster_runtime::supervisor::Supervisor;

/// Interval between renewals of a lease, and between checks for remaining connections.
const RENEW_INTERVAL: Duration = Duration::from_millis(700);
/// How long a host stays ineligible after the kernel has rejected an operation.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
/// Timeout of the user's program.
pub const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of its error message in characters, which is sent to all hosts.
const MESSAGE_MAX: usize = 200;
/// Probes for a new address. They last a second, because wireless devices answer slowly.
const N_PROBES: usize = 4;
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// Connects the task that holds floating addresses to the start and stop of its agent.
#[derive(Debug)]
pub struct Lifecycle {
    has_rules: watch::Receiver<bool>,
    is_stopping: watch::Sender<bool>,
    can_stop: watch::Sender<bool>,
}

impl Lifecycle {
    /// `has_rules` becomes true once published ports work.
    pub fn new(has_rules: watch::Receiver<bool>) -> Self {
        Self {
            has_rules,
            is_stopping: watch::Sender::new(false),
            can_stop: watch::Sender::new(true),
        }
    }

    /// Returns false while the agent starts or stops.
    pub fn is_serving(&self) -> bool {
        *self.has_rules.borrow() && !*self.is_stopping.borrow()
    }

    /// Reports whether there is nothing left to release.
    pub fn set_can_stop(&self, can_stop: bool) {
        send_if_changed(&self.can_stop, can_stop);
    }

    /// Gives up all addresses, and waits until other hosts have them.
    pub async fn stop(&self) {
        self.is_stopping.send_replace(true);
        // Cannot fail, since `self` has the sender.
        _ = self.can_stop.subscribe().wait_for(|can_stop| *can_stop).await;
    }
}

/// Returns how this host is connected to the subnet of an address. With `probe`, also checks that it is free.
///
/// # Errors
/// [`NetworkError::Kernel`] if the interfaces cannot be read, or probes cannot be sent.
pub async fn check(address: IpAddr, probe: bool) -> Result<FloatingLink, NetworkError> {
    let Location { link, interface, .. } = interfaces::locate(address).await?;
    if let Some(interface) = interface.filter(|_| probe) {
        let neighbors = Neighbors::open(address, interface)?;
        for _ in 0..N_PROBES {
            neighbors.probe()?;
            sleep(PROBE_INTERVAL).await;
            if let Some(machine) = neighbors.claimant() {
                return Ok(FloatingLink::Reserved(format!("it is in use by {machine}")));
            }
        }
    }
    Ok(link)
}

/// Removes all floating addresses and their rules.
pub(crate) async fn remove_all() -> Result<(), NetworkError> {
    let addresses = interfaces::remove(|_, _| true).await;
    drain::remove().await;
    addresses
}

/// Manages the floating addresses of this host. When it is dropped, they stay until their leases expire.
pub struct Driver {
    host: String,
    supervisor: Supervisor,
    firewall: Firewall,
    addresses: BTreeMap<IpAddr, AddressState>,
}

#[derive(Default)]
struct AddressState {
    location: Location,
    neighbors: Option<Neighbors>,
    /// The last actions.
    actions: FloatingActions,
    renewed: Option<Instant>,
    is_drained: bool,
    failure: Option<(Instant, String)>,
    command: Option<JoinHandle<Option<Result<(), String>>>>,
}

impl Driver {
    /// Creates the driver for the host with this name and pool address.
    pub fn new(host: String, pool_address: Ipv4Addr, supervisor: Supervisor) -> Self {
        let firewall = Firewall::start(pool_address, &supervisor);
        Self { host, supervisor, firewall, addresses: BTreeMap::new() }
    }

    /// Returns the current state of an address.
    pub async fn observe(&mut self, settings: &FloatingAddress) -> FloatingObservation {
        let state = self.addresses.entry(settings.address).or_default();
        state.failure.take_if(|(since, _)| since.elapsed() >= FAILURE_PAUSE);
        if let Err(error) = state.locate(settings.address).await {
            state.failure = Some((Instant::now(), error.describe()));
        }
        let (rules, has_failed) = self.firewall.applied(settings.address);
        let missing = || subprocess::check_executable(settings.command.as_ref()?).err();
        let exited = state.command.as_mut().and_then(FutureExt::now_or_never);
        state.command.take_if(|_| exited.is_some());
        FloatingObservation {
            link: state.location.link.clone(),
            failure: state.failure.clone().map(|(_, reason)| reason).or_else(missing),
            is_assigned: !state.location.assigned.is_empty(),
            claimed_by: state.neighbors.as_ref().and_then(Neighbors::claimant),
            rules,
            // An address that cannot be hidden must go.
            is_drained: rules.is_hidden && (state.is_drained || has_failed),
            command_result: exited.map(|result| {
                result
                    .ok()
                    .flatten()
                    .unwrap_or_else(|| Err("the program was interrupted".to_owned()))
            }),
        }
    }

    /// Executes actions, except for their rules. A failure is part of the next observations.
    pub async fn apply(&mut self, settings: &FloatingAddress, actions: FloatingActions) {
        let state = self.addresses.entry(settings.address).or_default();
        if let Err(error) = state.apply(settings.address, actions).await {
            state.failure = Some((Instant::now(), error.describe()));
        }
        if let Some(program) = settings.command.clone().filter(|_| actions.run_command) {
            let run = run_command(program, settings.address, self.host.clone());
            let run = self.supervisor.stop_token().run_until_cancelled_owned(run);
            state.command = Some(self.supervisor.spawn("address command", run));
        }
    }

    /// Removes an address that the cluster no longer has.
    pub async fn remove(&mut self, address: IpAddr) {
        let state = self.addresses.remove(&address);
        state.and_then(|state| state.command).inspect(|command| command.abort());
        if let Err(error) = interfaces::remove(|ip, _| ip == address).await {
            tracing::warn!(error = error.describe(), "the address stays until its lease expires");
        }
    }

    /// Starts to apply the rules of all addresses.
    pub fn commit(&self) {
        let all = self.addresses.iter().map(|(address, state)| {
            (*address, Drain { interface: state.location.interface, rules: state.actions.rules })
        });
        self.firewall.set(all.collect());
    }
}

impl AddressState {
    async fn locate(&mut self, address: IpAddr) -> Result<(), NetworkError> {
        self.location = interfaces::locate(address).await?;
        let interface = self.location.interface;
        if self.neighbors.as_ref().map(|neighbors| neighbors.interface) != interface {
            self.neighbors = interface.map(|one| Neighbors::open(address, one)).transpose()?;
        }
        Ok(())
    }

    async fn apply(
        &mut self,
        address: IpAddr,
        actions: FloatingActions,
    ) -> Result<(), NetworkError> {
        let FloatingActions { lease, rules, probe, announce, run_command: _ } = actions;
        let previous = std::mem::replace(&mut self.actions, actions);
        // Neighbour discovery ignores the addresses of other interfaces. ARP does not, and needs rules.
        let interface = self.location.interface.filter(|_| !(rules.is_hidden && address.is_ipv6()));
        let index = interface.map_or(Interface::LOOPBACK_INDEX, |interface| interface.index);
        let is_due = lease != previous.lease
            || !self.location.assigned.contains(&index)
            || self.renewed.is_none_or(|at| at.elapsed() >= RENEW_INTERVAL);
        if let Some(lease) = lease.filter(|_| is_due) {
            interfaces::assign(address, index, lease).await?;
            self.renewed = Some(Instant::now());
        }
        let is_obsolete = |at: u32| lease.is_none() || at != index;
        if self.location.assigned.iter().copied().any(is_obsolete) {
            interfaces::remove(|ip, at| ip == address && is_obsolete(at)).await?;
        }
        self.is_drained &= rules.is_hidden;
        if rules.is_hidden && is_due {
            let found =
                tokio::task::spawn_blocking(move || conntrack::has_connections(address)).await;
            self.is_drained = matches!(found, Ok(Ok(false)));
        }
        match &self.neighbors {
            Some(neighbors) if announce => neighbors.announce(),
            Some(neighbors) if probe => neighbors.probe(),
            Some(_) | None => Ok(()),
        }
    }
}

async fn run_command(program: String, address: IpAddr, host: String) -> Result<(), String> {
    subprocess::check_executable(&program)?;
    let output =
        subprocess::call(&program, &[&address.to_string(), &host], "", COMMAND_TIMEOUT).await?;
    let end = match output.code {
        Some(0) => return Ok(()),
        Some(code) => format!("exited with code {code}"),
        None => "was killed".to_owned(),
    };
    let errors = String::from_utf8_lossy(&output.stderr);
    let line = errors.trim().lines().last().map(|line| format!(": {line}")).unwrap_or_default();
    let line: String = line.chars().filter(|c| !c.is_control()).take(MESSAGE_MAX).collect();
    Err(format!("`{program}` {end}{line}"))
}
