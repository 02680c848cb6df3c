//! The background tasks of an agent that start its steps.

use std::collections::BTreeSet;
use std::time::Duration;

use muster_data_steps::round::Round;
use muster_data_steps::{Host, copies, damage, incoming, legacy, moves, takeover};
use muster_docker::CreateVolume;
use muster_logic::core::Event;
use muster_logic::host::operation::{Failure, OperationId, RunReplica};
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover;
use muster_logic::volumes::standby::SUFFIX;
use muster_logic::volumes::standby::work::Order;
use muster_model::{HostId, is_path_name};

use super::contents::Writes;
use super::transfer;
use crate::simulator::executor::Continuation;
use crate::simulator::world::World;

/// Pause before a step of a move that has failed is taken again.
const RETRY_DELAY: Duration = Duration::from_secs(5);

impl World {
    /// Starts the steps that the core of a host wants for its moves.
    pub(crate) fn spawn_move_steps(&mut self, host: usize) {
        let tasks = self.hosts[host].core.as_ref().map(|core| core.move_tasks().to_vec());
        for task in tasks.unwrap_or_default() {
            self.spawn(host, format!("{:?}", task.key()), async move |agent| {
                if moves::run(&agent, &task).await.is_err() {
                    agent.sleep(RETRY_DELAY).await;
                }
            });
        }
    }

    /// Completes the takeovers that a replica needs, and then continues its start.
    pub(crate) fn take_over_for(&mut self, host: usize, id: OperationId, mut run: Box<RunReplica>) {
        self.spawn(host, format!("{id:?}"), async move |agent| {
            let mut result = Ok(());
            for promotion in std::mem::take(&mut run.continues) {
                result = result.and(takeover::complete(&agent, &run.replica.app, &promotion).await);
            }
            agent
                .call(move |world, host| {
                    let then = result.map_or_else(
                        |failure| Continuation::Finish(Err(failure)),
                        |()| Continuation::Run(run),
                    );
                    world.proceed(host, id, then);
                })
                .await;
        });
    }

    /// Like [`Self::take_over_for`], for an existing container.
    pub(crate) fn take_over_for_container(&mut self, host: usize, id: OperationId, name: String) {
        self.spawn(host, format!("{id:?}"), async move |agent| {
            let then = match takeover::complete_before_start(&agent, &name).await {
                Ok(()) => Continuation::Start(name),
                Err(failure) => Continuation::Finish(Err(failure)),
            };
            agent.call(move |world, host| world.proceed(host, id, then)).await;
        });
    }

    /// Copies a volume while its services run, as the first part of `volume mv --replace`.
    pub(super) fn begin_move(
        &mut self,
        host: usize,
        volume: &CreateVolume,
        from: &HostId,
    ) -> Option<()> {
        let name = &volume.spec.name;
        (!handover::has_unfinished_move(&self.hosts[host].core.as_ref()?.view(), name))
            .then_some(())?;
        let copied = self.run_step(host, async |agent| {
            let _lock = agent.lock(name, Duration::ZERO).await?;
            if !is_path_name(name) {
                agent.set_aside(name, Reason::Replaced, agent.now().await).await?;
            }
            agent.fetch((from, name), &incoming::reserve(&agent, volume).await?, false).await
        });
        self.observe(host);
        copied.ok()
    }

    /// Reads a volume of another host.
    pub(super) fn read(
        &mut self,
        host: usize,
        from: &HostId,
        name: &str,
    ) -> Result<Writes, Failure> {
        let source = self.index[from];
        self.hosts[source].engine.tick(self.now);
        let is_readable = self.can_reach(host, source)
            && !self.hosts[host].is_disk_full
            && self.has_volume(source, name)
            && ![host, source].iter().any(|on| self.contents.lacks_disk(*on, name));
        is_readable
            .then(|| self.contents.of(source, name))
            .ok_or_else(|| format!("cannot copy volume `{name}`").into())
    }

    /// Sends an event to a host's core. Fails if the result cannot be persisted.
    pub(super) fn commit(&mut self, host: usize, event: Event) -> Result<(), Failure> {
        self.event(host, event);
        let writes = &self.hosts[host].writes;
        match writes.is_refused() || writes.stall.is_some() {
            true => Err("cannot write to the store".to_owned().into()),
            false => Ok(()),
        }
    }

    /// Starts a round of the standby task. Copies are only updated if `is_due`. The next round repeats what fails.
    pub(crate) fn reconcile_volumes(&mut self, host: usize, is_due: bool) {
        let Some(core) = self.hosts[host].core.as_ref().filter(|_| self.can_reach(host, host))
        else {
            return;
        };
        let mut round = Round::read(core, self.wall(host));
        let cancelled = handover::cancelled(&core.view());
        round.work.orders.retain(|_| is_due);
        let stored = self.contents.copies.keys().filter(|(on, _)| *on == host);
        let stored = stored.filter_map(|(_, name)| name.strip_suffix(SUFFIX));
        let names = BTreeSet::from_iter(stored.chain(round.records.keys().map(String::as_str)));
        let is_stale = |name: &&str| {
            let present = self.contents.present_parts(host, name);
            !copies::matches_record(present.as_ref(), round.records.get(*name))
        };
        let stale = Vec::from_iter(names.into_iter().filter(is_stale).map(str::to_owned));
        let is_first = !std::mem::replace(&mut self.hosts[host].steps.has_begun, true);
        let n_tasks =
            stale.len() + cancelled.len() + round.to_verify.len() + round.work.orders.len();
        if n_tasks == 0 && !is_first && !round.needs_cleanup() {
            return;
        }
        self.spawn(host, "standby".to_owned(), async move |agent| {
            if is_first {
                _ = copies::recover(&agent).await;
            }
            for name in stale {
                _ = copies::refresh(&agent, &name).await;
            }
            for name in cancelled {
                _ = legacy::cancel_move(&agent, &name).await;
            }
            let busy = agent.call(|world, host| world.hosts[host].steps.keys()).await;
            round.clean_up(&agent, |name| !busy.contains(&copy_task(name))).await;
            let (orders, to_verify) = (round.work.orders, round.to_verify);
            agent.call(|world, host| world.spawn_copy_tasks(host, orders, to_verify)).await;
        });
    }

    fn spawn_copy_tasks(&mut self, host: usize, orders: Vec<Order>, to_verify: Vec<String>) {
        for order in orders {
            self.spawn(host, copy_task(&order.name), async move |agent| {
                _ = transfer::update(agent, &order).await;
            });
        }
        for name in to_verify {
            self.spawn(host, copy_task(&name), async move |agent| {
                _ = damage::verify(&agent, &name).await;
            });
        }
    }
}

/// Returns the key of the task that updates or verifies a copy.
fn copy_task(name: &str) -> String {
    format!("copy {name}")
}
