//! Isolates data that makes this version of muster panic. The data is kept and forwarded, but the core ignores it.
//!
//! The core has no side effects, so it can be tested with any part of the state. After a panic, [`handle`] uses this to
//! find the data that causes it, and a new core that ignores it takes over. Never deletes anything.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use super::suspect::Suspect;
use crate::core::{Core, Effect, Event, Now, Start};
use crate::{Delta, Message};

/// Maximum number of tests after a panic. Each takes milliseconds, and the service manager's watchdog only waits for a
/// few seconds. Data that was not tested by then stays in quarantine.
const TRIALS_MAX: usize = 300;

/// The function that processes an event: [`Core::handle`]. Tests pass one with a bug.
pub type Handle = fn(&mut Core, Now, Event, &mut Vec<Effect>);

/// Starts a core with `new`. If the state makes it panic immediately, ignores the data that causes this.
pub fn begin(now: Now, start: Start, new: fn(Now, Start) -> Core) -> Core {
    if let Some(core) = attempt(|| new(now, start.clone())) {
        return core;
    }
    let apps = start.revisions.iter().flat_map(Suspect::of_revision);
    let suspects = apps.chain(start.records.iter().filter_map(Suspect::of_record)).collect();
    let without = |quarantine| Start { quarantine, ..start.clone() };
    let is_good = |quarantine| attempt(|| new(now, without(quarantine))).is_some();
    let quarantine = find_culprits(&start.quarantine, suspects, &is_good);
    new(now, without(quarantine))
}

/// Processes an event with `run`. While data is in quarantine, or if `is_wary` because an earlier core panicked, first
/// tests each event on a copy: an intact core finds the cause more reliably, and can continue without the data.
///
/// # Errors
///
/// If it panics: the data that the next core has to ignore. This core and the contents of `out` must not be used any
/// more.
pub fn handle(
    core: &mut Core,
    now: Now,
    event: Event,
    out: &mut Vec<Effect>,
    run: Handle,
    is_wary: bool,
) -> Result<(), BTreeSet<Suspect>> {
    let panics =
        |mut core: Core| attempt(|| run(&mut core, now, event.clone(), &mut Vec::new())).is_none();
    let explain = |core: &Core| {
        let suspects = core.state().suspects().chain(incoming_suspects(&event)).collect();
        let is_good = |quarantine| !panics(core.with_quarantine(quarantine));
        find_culprits(core.state().quarantine(), suspects, &is_good)
    };
    let is_wary = is_wary || !core.state().quarantine().is_empty();
    if is_wary && panics(core.clone()) {
        *core = core.with_quarantine(explain(core));
    }
    match attempt(|| run(core, now, event.clone(), out)) {
        Some(()) => Ok(()),
        None => Err(explain(core)),
    }
}

/// Returns the data in an event that the core may not have yet.
fn incoming_suspects(event: &Event) -> Vec<Suspect> {
    let delta: &Delta = match event {
        Event::Received { message: Message::Delta(delta), .. } => delta,
        Event::Received { message: Message::Page(page), .. } => &page.delta,
        Event::Learned(delta) => delta,
        Event::Submitted(revision) => return Suspect::of_revision(revision).into(),
        _ => return Vec::new(),
    };
    let apps = delta.revisions.iter().flat_map(Suspect::of_revision);
    apps.chain(delta.records.iter().filter_map(Suspect::of_record)).collect()
}

/// Runs `work`. Returns `None` if it panics; then, the data that it was changing must not be used any more.
pub fn attempt<T>(work: impl FnOnce() -> T) -> Option<T> {
    catch_unwind(AssertUnwindSafe(work)).ok()
}

/// Returns a small part of `suspects` that has to be added to the quarantine to prevent the panic. Returns nothing if
/// the suspects make no difference.
fn find_culprits(
    known: &BTreeSet<Suspect>,
    suspects: BTreeSet<Suspect>,
    is_good: &dyn Fn(BTreeSet<Suspect>) -> bool,
) -> BTreeSet<Suspect> {
    let all: BTreeSet<Suspect> = known.union(&suspects).cloned().collect();
    if is_good(known.clone()) || !is_good(all.clone()) {
        return known.clone();
    }
    let mut quarantine = all;
    // Parts that were not tested outside of quarantine yet, the next one last.
    let mut parts: Vec<Vec<Suspect>> = vec![suspects.difference(known).cloned().collect()];
    for _ in 0..TRIALS_MAX {
        let Some(part) = parts.pop() else { break };
        let mut rest = quarantine.clone();
        rest.retain(|suspect| part.binary_search(suspect).is_err());
        if is_good(rest.clone()) {
            quarantine = rest;
        } else if let [_, _, ..] = part.as_slice() {
            let (first, second) = part.split_at(part.len() / 2);
            parts.extend([second.to_vec(), first.to_vec()]);
        }
    }
    quarantine
}

#[cfg(test)]
mod tests;
