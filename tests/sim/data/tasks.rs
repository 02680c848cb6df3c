//! The background tasks of an agent that start its steps. Updates of standby copies are instantaneous.

use std::time::Duration;

use muster_data_steps::{Host, damage, fallback, incoming, legacy, moves, retire, takeover};
use muster_docker::CreateVolume;
use muster_logic::core::{Event, StandbyEvent};
use muster_logic::host::operation::{Failure, OperationId, RunReplica};
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::handover;
use muster_logic::volumes::standby::damage::copies_to_verify;
use muster_logic::volumes::standby::work::{Order, Work, work};
use muster_model::{HostId, StandbyCopy, VolumeSpec, is_path_name};

use super::contents::{Writes, standby};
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
        match self.hosts[host].writes.is_refused() {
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
        let view = core.view();
        let Work { orders, unneeded, orphaned, former, takeovers } = work(&view, self.wall(host));
        let (cancelled, to_verify) = (handover::cancelled(&view), copies_to_verify(&view));
        let n_fallbacks = view.state.standbys_of(view.me).map_or(0, |own| own.fallbacks.len());
        let reported =
            view.state.standbys_of(view.me).into_iter().flat_map(|own| own.copies.keys());
        let is_deleted = |name: &&String| {
            self.hosts[host].engine.volume(&standby(name)).is_ok_and(|it| it.is_none())
        };
        // An agent withdraws the report of a copy that `down -v` has deleted.
        for name in Vec::from_iter(reported.filter(is_deleted).cloned()) {
            _ = self.commit(host, Event::Standby(Box::new(StandbyEvent::Removed(name))));
        }
        let n_copies = n_fallbacks + orphaned.len() + unneeded.len();
        if n_copies + cancelled.len() + takeovers.len() + former.len() > 0 {
            self.spawn(host, "standby".to_owned(), async move |agent| {
                _ = fallback::withdraw_emptied(&agent).await;
                for name in cancelled {
                    _ = legacy::cancel_move(&agent, &name).await;
                }
                for (app, promotion) in takeovers {
                    _ = takeover::complete(&agent, &app, &promotion).await;
                    agent.observe().await;
                }
                for name in orphaned {
                    _ = retire::orphaned_copy(&agent, &name).await;
                }
                for name in unneeded {
                    _ = retire::unneeded_copy(&agent, &name).await;
                }
                for volume in former {
                    _ = retire::former_volume(&agent, volume).await;
                }
            });
        }
        for name in to_verify {
            self.spawn(host, format!("verify {name}"), async move |agent| {
                _ = damage::verify(&agent, &name).await;
            });
        }
        for order in orders.into_iter().filter(|_| is_due) {
            self.update_copy(host, order);
        }
    }

    fn update_copy(&mut self, host: usize, order: Order) {
        let Order { app, name, volumes, leftovers, from, number, logs, .. } = order;
        let read = |volume: &String| Some((volume.clone(), self.read(host, &from, volume).ok()?));
        let Some(parts) = volumes.iter().map(read).collect() else { return };
        let spec = VolumeSpec { name: standby(&name), ..VolumeSpec::default() };
        let volume = CreateVolume { app: app.to_string(), key: "muster:standby".to_owned(), spec };
        if self.hosts[host].steps.is_locked(&name)
            || self.hosts[host].engine.ensure_volume(&volume).is_err()
        {
            return;
        }
        let at = self.wall(self.index[&from]);
        let copy = StandbyCopy { logs, ..StandbyCopy::new(volumes, from, at, number) };
        let before = self.contents.copies.insert((host, standby(&name)), (copy.clone(), parts));
        let is_new = before.is_none();
        let kept = before
            .into_iter()
            .flat_map(|(_, parts)| parts)
            .filter(|(volume, _)| leftovers.contains(volume));
        self.contents.aside.extend(kept.map(|(_, writes)| (host, writes)));
        _ = self.commit(host, Event::Standby(Box::new(StandbyEvent::Copied(name, copy))));
        if is_new {
            self.observe(host);
        }
    }
}
