//! Checks of the hints that something has changed.

use futures_util::StreamExt;
use tokio::time::{Instant, timeout, timeout_at};

use super::{
    Base, CheckFailure, Outcome, SHORT_LIVED, SLEEP_FOREVER, WAIT_TIMEOUT, ensure, find, run_check,
    wait_running, wait_until,
};
use crate::Engine;

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("an exit on request is told from others", reports_stops(engine, base)).await,
        run_check("changes are told of", reports_changes(engine, base)).await,
        run_check("an end is told of once listings know it", reports_exits(engine, base)).await,
    ]
}

async fn reports_stops(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut changes = engine.changes();
    let late = || CheckFailure("no hint came".to_owned());
    timeout(WAIT_TIMEOUT, changes.next()).await.map_err(|_| late())?.ok_or_else(late)?;
    let exits = engine.run(&base.container("alone", &SHORT_LIVED)).await?;
    wait_until(engine, &exits, |found| found.state.exit_code().is_some() && !found.was_stopped)
        .await?;
    let request = base.container("asked", &SLEEP_FOREVER);
    let id = engine.run(&request).await?;
    let runs = wait_running(engine, &id).await?;
    ensure(runs.created > 0 && runs.created <= runs.started, || format!("{runs:?}"))?;
    engine.stop_within(&id, Some(0)).await?;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let found = find(engine, &id).await?;
        if found.is_some_and(|found| found.was_stopped && found.ended > 0) {
            break;
        }
        timeout_at(deadline, changes.next()).await.map_err(|_| late())?.ok_or_else(late)?;
    }
    engine.remove(&exits).await?;
    Ok(engine.remove(&id).await?)
}

async fn reports_changes(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut changes = engine.changes();
    let late = || CheckFailure("no hint came".to_owned());
    // The first hint means that the subscription is active.
    timeout(WAIT_TIMEOUT, changes.next()).await.map_err(|_| late())?.ok_or_else(late)?;
    let id = engine.run(&base.container("change", &SLEEP_FOREVER)).await?;
    timeout(WAIT_TIMEOUT, changes.next()).await.map_err(|_| late())?.ok_or_else(late)?;
    Ok(engine.remove(&id).await?)
}

/// The hints are sufficient to notice the exit of a container.
async fn reports_exits(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let network = base.network("brief", 5)?;
    engine.ensure_network(&network).await?;
    let mut changes = engine.changes();
    let late = || CheckFailure("no hint came after which it is listed as ended".to_owned());
    timeout(WAIT_TIMEOUT, changes.next()).await.map_err(|_| late())?.ok_or_else(late)?;
    let mut request = base.container("brief", &SHORT_LIVED);
    request.networks = vec![network.spec.name.clone()];
    let id = engine.run(&request).await?;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        timeout_at(deadline, changes.next()).await.map_err(|_| late())?.ok_or_else(late)?;
        if find(engine, &id).await?.is_some_and(|found| found.state.exit_code().is_some()) {
            break;
        }
    }
    engine.remove(&id).await?;
    Ok(engine.remove_network(&network.spec.name).await?)
}
