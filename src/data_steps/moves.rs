//! The steps of a move. [`muster_logic::volumes::moves`] decides which one is due.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::host::{Content, Host, Place, request};
use crate::{LOCK_TIMEOUT, incoming};
use muster_docker::CreateVolume;
use muster_logic::core::{Core, Event, StandbyEvent};
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::moves::{self, Step, Task};
use muster_logic::volumes::standby::fallback::protected_items;
use muster_model::{Container, Failure, SetMove, is_path_name};

/// Attempts at a step before the move is cancelled. The volume's services may be down meanwhile.
const ATTEMPTS_MAX: usize = 3;

/// Pause after a failed attempt.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// How long a job or a container of another program may keep using the data once its services have stopped.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Takes a step, and reports the result to the core. Returns early if the core no longer wants it.
pub async fn run(host: &impl Host, task: &Task) -> Result<(), Failure> {
    let Task { step, set } = task;
    let mut locks = Vec::new();
    let mut result = Ok(());
    for attempt in 1..=ATTEMPTS_MAX {
        result = take(host, task, &mut locks).await;
        if result.is_ok() || *step == Step::Stop || attempt == ATTEMPTS_MAX {
            break;
        }
        host.sleep(RETRY_DELAY).await;
    }
    let result = result.map_err(|failure| failure.reason);
    if let Err(reason) = &result {
        tracing::warn!(app = %set.app, ?step, reason, "a step of a move has failed");
        host.observe().await;
    }
    host.report(StandbyEvent::MoveStep(task.key(), result.clone())).await?;
    result.map_err(Failure::from)
}

/// Makes one attempt. The caller keeps the locks until the core has the result.
async fn take<H: Host>(host: &H, task: &Task, locks: &mut Vec<H::Lock>) -> Result<(), Failure> {
    let Task { step, set } = task;
    if *step == Step::Stop {
        await_release(host, task).await?;
        return record_checksums(host, set).await;
    }
    let volumes = volumes(set);
    for volume in &volumes[locks.len()..] {
        locks.push(host.lock(&volume.spec.name, LOCK_TIMEOUT).await?);
    }
    // Persist the stage before writing any files, so that crash recovery knows about them.
    host.commit(Event::Timer).await?;
    for volume in &volumes {
        if !is_pending(host, task).await? {
            return Ok(());
        }
        match step {
            Step::Precopy | Step::FinalSync => {
                fetch(host, set, volume, *step == Step::FinalSync).await?
            }
            Step::Install => incoming::install(host, volume).await?,
            Step::Discard => discard(host, set, volume).await?,
            Step::Stop => {}
        }
    }
    host.observe().await;
    tracing::info!(app = %set.app, ?step, host = %set.from, "finished a step of a move to this host");
    Ok(())
}

/// Returns the items by name, which is the order in which all steps lock them.
fn volumes(set: &SetMove) -> Vec<CreateVolume> {
    let all =
        set.items.values().map(|item| request(set.app.as_str(), &item.key, item.spec.clone()));
    let mut all: Vec<CreateVolume> = all.collect();
    all.sort_by(|one, other| one.spec.name.cmp(&other.spec.name));
    all
}

async fn is_pending(host: &impl Host, task: &Task) -> Result<bool, Failure> {
    let key = task.key();
    host.query(move |core| core.move_tasks().iter().any(|task| task.key() == key)).await
}

async fn fetch(
    host: &impl Host,
    set: &SetMove,
    volume: &CreateVolume,
    is_final: bool,
) -> Result<(), Failure> {
    let (name, copy) = (&volume.spec.name, incoming::reserve(host, volume).await?);
    host.fetch((&set.from, name), &copy, is_final).await?;
    host.check_room(name, &copy).await
}

/// Waits until nothing on this host can access the items. The core has begun to stop their services.
async fn await_release(host: &impl Host, task: &Task) -> Result<(), Failure> {
    let mut waited = Duration::ZERO;
    while is_pending(host, task).await? {
        let Some((name, user)) = first_user(host, &task.set).await? else { break };
        // A service takes as long as its `stop_grace_period` and its hooks allow.
        let container = user.clone();
        let is_stopping =
            host.query(move |core| container.is_none_or(|it| is_service(core, &it))).await?;
        waited = if is_stopping { Duration::ZERO } else { waited + POLL_INTERVAL };
        if let Some(user) = user.filter(|_| waited > RELEASE_TIMEOUT) {
            return Err(format!("container `{user}` is still using `{name}`").into());
        }
        host.sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Records the checksums of the items that stay behind as a fallback, so that the host notices if somebody changes them.
async fn record_checksums(host: &impl Host, set: &SetMove) -> Result<(), Failure> {
    let moving = set.clone();
    let names = host.query(move |core| protected_items(&core.view(), &moving)).await?;
    let mut checksums = BTreeMap::new();
    for name in names {
        // The final sync reports data that cannot be read.
        if let Ok(checksum) = host.checksum(&name).await {
            checksums.insert(name, checksum);
        }
    }
    if checksums != set.checksums {
        host.report(StandbyEvent::Checksums(set.id, checksums)).await?;
    }
    Ok(())
}

/// Returns an item that is in use, with its container unless the agent itself is busy with it.
async fn first_user(
    host: &impl Host,
    set: &SetMove,
) -> Result<Option<(String, Option<String>)>, Failure> {
    for item in set.items.values() {
        let name = item.spec.name.clone();
        // First, because Docker only lists a container once its start is complete.
        let volume = name.clone();
        if host.query(move |core| core.is_busy_on(&volume)).await? {
            return Ok(Some((name, None)));
        }
        if let Some(user) = host.users(&name).await?.pop_first() {
            return Ok(Some((name, Some(user))));
        }
    }
    Ok(None)
}

/// Returns true for a container that the core stops for a move. The core lets jobs and one-shot services run to their
/// end.
fn is_service(core: &Core, container: &str) -> bool {
    let mut own = core.machine().seen().containers.iter().filter(|one| one.name == container);
    own.any(|Container { replica, .. }| {
        let deployment =
            core.state().winner(&replica.app).and_then(|it| it.deployments.get(&replica.service));
        deployment.is_some_and(|deployment| !deployment.is_one_shot())
    })
}

/// Cleans up after an abandoned move, so that its leftovers are never mistaken for live data.
async fn discard(host: &impl Host, set: &SetMove, volume: &CreateVolume) -> Result<(), Failure> {
    let (name, now, source) = (&volume.spec.name, host.now().await, set.from.clone());
    let (id, is_source_lost) =
        (set.id, host.query(move |core| core.state().is_removed(&source)).await?);
    if host.lacks_disk(name).await? {
        return Err(format!("the disk of `{name}` is missing").into());
    }
    if !incoming::has_content(host, volume).await? {
        if host.query(move |core| moves::is_installing(&core.view(), id)).await? {
            host.set_aside(name, Reason::Incomplete, now).await?;
        }
        return incoming::remove(host, volume).await;
    }
    // A failed install leaves an empty volume. A volume with files in it is not ours to delete.
    if host.exists(name).await? && host.content(Place::Volume(name)).await? != Content::Files {
        if is_path_name(name) { host.release(name).await } else { host.remove(name).await }?;
    }
    if is_source_lost {
        let copy = moves::incoming(name);
        host.set_content_aside((name, Place::Volume(&copy)), Reason::Incomplete, now).await?;
        incoming::remove(host, volume).await?;
    }
    Ok(())
}
