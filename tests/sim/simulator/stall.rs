//! A disk that neither completes nor rejects writes. Effects wait as in the agent's effect queue.

use muster_logic::core::{Effect, SLOW_WRITE_THRESHOLD, Wait};

use super::world::{AgentEvent, World};

/// What waits for a stalled disk.
#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// The first write, and all effects since that have not overtaken it.
    queue: Vec<Effect>,
    is_slow: bool,
}

impl World {
    /// Stalls a host's disk until [`Self::end_stall`], or until its agent restarts.
    pub(crate) fn stall_disk(&mut self, index: usize) {
        self.hosts[index].writes.stall.get_or_insert_default();
    }

    /// Completes the stalled writes, and executes the effects that have waited for them.
    pub(crate) fn end_stall(&mut self, index: usize) {
        let Some(Stall { mut queue, .. }) = self.hosts[index].writes.stall.take() else { return };
        queue.sort_by_key(|effect| !matches!(effect, Effect::Persist { .. }));
        for effect in queue {
            if self.hosts[index].core.is_some() {
                self.execute_effect(index, effect);
            }
        }
    }

    /// Queues an effect behind a stalled write. Returns it if it may be executed now.
    pub(crate) fn wait_for_disk(&mut self, index: usize, effect: Effect) -> Option<Effect> {
        let host = &mut self.hosts[index];
        let Some(stall) = &mut host.writes.stall else { return Some(effect) };
        let is_first = stall.queue.is_empty();
        match (&effect, effect.wait()) {
            (Effect::Persist { write, .. }, _) => {
                host.writes.unwritten.add(&host.id, std::slice::from_ref(write));
                stall.queue.push(effect);
                if is_first {
                    self.schedule_on(index, SLOW_WRITE_THRESHOLD, AgentEvent::SlowWrite);
                }
                None
            }
            (_, wait) if is_first || wait == Wait::Never => Some(effect),
            (_, Wait::Briefly) if stall.is_slow => {
                // The message leaves without unwritten decisions, so it is sent again later.
                stall.queue.extend(matches!(effect, Effect::Send { .. }).then(|| effect.clone()));
                Some(effect)
            }
            _ => {
                stall.queue.push(effect);
                None
            }
        }
    }

    /// Executes the queued effects that do not wait for a slow write.
    pub(crate) fn overtake_write(&mut self, index: usize) {
        let Some(stall) = &mut self.hosts[index].writes.stall else { return };
        stall.is_slow = true;
        let early = stall.queue.extract_if(.., |effect| effect.wait() == Wait::Briefly);
        for effect in Vec::from_iter(early) {
            self.apply_effect(index, effect);
        }
    }
}
