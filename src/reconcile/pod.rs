//! Containers that share the network of another one: they start after it, and restart whenever it was restarted,
//! because a container gets a new network with each start.

use std::net::Ipv4Addr;

use super::{Desired, HostMachine};
use muster_model::{Container, ContainerState, ReplicaId, RestartPolicy, ServiceName};

impl HostMachine {
    /// Returns true if the network that a container needs exists.
    pub(super) fn network_exists(&self, desired: &Desired<'_>) -> bool {
        self.awaited_main(desired).is_none()
    }

    /// Returns the service that has to be running first.
    pub(super) fn awaited_main<'d>(&self, desired: &'d Desired<'_>) -> Option<&'d ServiceName> {
        let main = desired.deployment.joins.as_ref()?;
        let runs = self.main_of(desired).is_some_and(|joined| {
            matches!(joined.state, ContainerState::Running | ContainerState::Paused)
        });
        (!runs).then_some(main)
    }

    /// Returns true if a running container's shared network no longer exists. One that runs to completion is not
    /// restarted because of this.
    pub(super) fn has_lost_network(&self, desired: &Desired<'_>, own: &Container) -> bool {
        desired.deployment.restart != RestartPolicy::Never
            && self.main_of(desired).is_some_and(|joined| {
                joined.state == ContainerState::Running && joined.started > own.started
            })
    }

    /// Returns the address at which a container is probed. That is the host's loopback only with the host's network.
    pub(super) fn probe_address(
        &self,
        desired: &Desired<'_>,
        own: &Container,
        all: &[Desired<'_>],
    ) -> Option<Ipv4Addr> {
        let address = self.main_of(desired).unwrap_or(own).addresses.values().next().copied();
        address.or_else(|| {
            let own = &desired.assignment.replica;
            let service = desired.deployment.joins.as_ref().unwrap_or(&own.service);
            let main = ReplicaId { service: service.clone(), ..own.clone() };
            let main = all.iter().find(|one| one.assignment.replica == main)?;
            let mode = main.deployment.container.network_mode.as_deref();
            (mode == Some("host")).then_some(Ipv4Addr::LOCALHOST)
        })
    }

    /// Returns true if a container refers to the network of a container that was replaced. It cannot start again, and
    /// has to be replaced too, unless it runs to completion.
    pub(super) fn has_stale_network(&self, desired: &Desired<'_>, own: &Container) -> bool {
        let is_former =
            |(joins, main): (&String, &Container)| *joins != main.id && *joins != main.name;
        desired.deployment.restart != RestartPolicy::Never
            && own.joins.as_ref().zip(self.main_of(desired)).is_some_and(is_former)
    }

    /// Returns the container whose network a companion shares.
    pub(super) fn main_of(&self, desired: &Desired<'_>) -> Option<&Container> {
        let main = desired.deployment.joins.as_ref()?;
        let own = desired.assignment;
        let replica = ReplicaId { service: main.clone(), ..own.replica.clone() };
        let is_it = |c: &&Container| c.replica == replica && c.generation == own.generation;
        self.seen.containers.iter().find(is_it)
    }
}
