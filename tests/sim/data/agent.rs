//! Runs the agent's real steps as coroutines. Each call to the host is an event of its own, so that messages, other steps
//! and crashes can come between any two.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use muster_logic::host::operation::Failure;

use crate::simulator::world::{AgentEvent, World};

/// Longest time that a call takes.
const CALL_MILLIS_MAX: u64 = 8;

/// Does something in the world, and returns how long its caller has to wait afterwards.
type Call = Box<dyn FnOnce(&mut World) -> Duration + Send>;

type Coroutine = Pin<Box<dyn Future<Output = ()>>>;

/// The handle through which a step reaches its host.
#[derive(Clone)]
pub(crate) struct Agent {
    pub(super) host: usize,
    /// The names that steps of this agent have locked.
    pub(super) locks: Arc<Mutex<BTreeSet<String>>>,
    call: Arc<Mutex<Option<Call>>>,
    activity: Activity,
}

/// The kind of a step. Updates are so frequent that they would use up the mishaps meant for other steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Activity {
    /// The update of a standby copy.
    Update,
    Other,
}

/// What interrupts a step after one of its writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mishap {
    /// The agent's host loses power.
    PowerCut,
    /// The other host of the move loses power.
    PeerPowerCut,
    /// The agent crashes and restarts.
    Crash,
    /// The agent of the other host does.
    PeerCrash,
    /// The following renames on its host fail.
    BadDisk,
}

impl Mishap {
    pub(crate) const ALL: [Self; 5] =
        [Self::PowerCut, Self::PeerPowerCut, Self::Crash, Self::PeerCrash, Self::BadDisk];
}

/// The steps that an agent is taking. They end when the agent ends.
#[derive(Default)]
pub(crate) struct Steps {
    running: BTreeMap<String, (Agent, Coroutine)>,
    locks: Arc<Mutex<BTreeSet<String>>>,
    /// Whether the standby task has had its first round.
    pub(super) has_begun: bool,
}

impl Steps {
    pub(super) fn keys(&self) -> BTreeSet<String> {
        self.running.keys().cloned().collect()
    }

    pub(super) fn is_locked(&self, name: &str) -> bool {
        self.locks.lock().unwrap().contains(name)
    }
}

impl Agent {
    pub(super) fn with_activity(self, activity: Activity) -> Self {
        Self { activity, ..self }
    }

    /// Runs `work` at the next event of this step.
    pub(crate) async fn call<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut World, usize) -> T + Send + 'static,
    ) -> T {
        self.call_and_wait(Duration::ZERO, work).await
    }

    pub(super) async fn call_and_wait<T: Send + 'static>(
        &self,
        wait: Duration,
        work: impl FnOnce(&mut World, usize) -> T + Send + 'static,
    ) -> T {
        let (host, result) = (self.host, Arc::new(Mutex::new(None)));
        let slot = Arc::clone(&result);
        *self.call.lock().unwrap() = Some(Box::new(move |world| {
            *slot.lock().unwrap() = Some(work(world, host));
            wait
        }));
        poll_fn(|_| result.lock().unwrap().take().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Like [`Self::call`], for a change to the disk.
    pub(super) async fn write(
        &self,
        work: impl FnOnce(&mut World, usize) -> Result<(), Failure> + Send + 'static,
    ) -> Result<(), Failure> {
        let activity = self.activity;
        self.call(move |world, host| {
            work(world, host).inspect(|()| world.count_write(host, activity))
        })
        .await
    }

    fn next_call(&self) -> Call {
        self.call.lock().unwrap().take().expect("steps only wait for their host")
    }
}

impl World {
    fn agent(&self, host: usize) -> Agent {
        let locks = Arc::clone(&self.hosts[host].steps.locks);
        Agent { host, locks, call: Arc::default(), activity: Activity::Other }
    }

    /// Starts a step, unless one with this key is running on the host.
    pub(crate) fn spawn<F: Future<Output = ()> + 'static>(
        &mut self,
        host: usize,
        key: String,
        step: impl FnOnce(Agent) -> F,
    ) {
        if self.hosts[host].core.is_some() && !self.hosts[host].steps.running.contains_key(&key) {
            let agent = self.agent(host);
            self.hosts[host]
                .steps
                .running
                .insert(key.clone(), (agent.clone(), Box::pin(step(agent))));
            self.schedule_on(host, Duration::from_millis(1), AgentEvent::Resume(key));
        }
    }

    /// Lets a step make its next call.
    pub(crate) fn resume(&mut self, host: usize, key: String) {
        let (agent, step) = self.hosts[host].steps.running.get_mut(&key).expect("it was spawned");
        if step.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            self.hosts[host].steps.running.remove(&key);
            return self.spawn_move_steps(host);
        }
        let (call, incarnation) = (agent.next_call(), self.hosts[host].incarnation);
        self.hosts[host].engine.tick(self.now);
        let wait = call(self) + Duration::from_millis(self.rng.below(CALL_MILLIS_MAX));
        if self.hosts[host].incarnation == incarnation {
            self.schedule_on(host, wait, AgentEvent::Resume(key));
        }
    }

    /// Runs a step without letting time pass.
    pub(crate) fn run_step<F: Future>(
        &mut self,
        host: usize,
        step: impl FnOnce(Agent) -> F,
    ) -> F::Output {
        let agent = self.agent(host);
        let mut step = pin!(step(agent.clone()));
        loop {
            match step.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(result) => return result,
                Poll::Pending => _ = agent.next_call()(self),
            }
        }
    }

    /// Causes the planned mishap once enough writes have happened.
    fn count_write(&mut self, host: usize, activity: Activity) {
        let Some((n_writes, mishap)) = self.contents.mishaps.remove(&activity) else { return };
        if n_writes > 0 {
            self.contents.mishaps.insert(activity, (n_writes - 1, mishap));
            return;
        }
        let tasks = self.hosts[host].core.iter().flat_map(|core| core.move_tasks());
        let ends = tasks.flat_map(|task| [self.index[&task.set.from], self.index[&task.set.to]]);
        let peer = Vec::from_iter(ends).into_iter().find(|other| *other != host);
        let victim = if matches!(mishap, Mishap::PeerPowerCut | Mishap::PeerCrash) {
            peer
        } else {
            Some(host)
        };
        let Some(victim) = victim.filter(|victim| self.hosts[*victim].core.is_some()) else {
            self.contents.mishaps.insert(activity, (0, mishap));
            return;
        };
        self.contents.n_mishaps += 1;
        match mishap {
            Mishap::PowerCut | Mishap::PeerPowerCut => self.power_off(victim),
            Mishap::Crash | Mishap::PeerCrash => {
                self.kill_agent(victim);
                // The real store preallocates, so an agent can record its start on a full disk.
                self.hosts[victim].disk.files.set_room(None);
                self.start_agent(victim);
                let host = &self.hosts[victim];
                host.disk.files.set_room(host.is_disk_full.then_some(0));
            }
            Mishap::BadDisk => _ = self.contents.bad_disks.insert(victim),
        }
    }
}
