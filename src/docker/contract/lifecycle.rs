//! Checks of containers and volumes that also work with a scripted engine.

use std::collections::BTreeMap;

use tokio::time::{Instant, sleep};

use super::{
    Base, CheckFailure, EXIT_ON_SIGTERM, FAILING, MISSING_PROGRAM, Outcome, POLL_INTERVAL,
    SLEEP_FOREVER, WAIT_TIMEOUT, ensure, ensure_refused, find, output, run_check, wait_exited,
    wait_running, wait_until,
};
use crate::{CreateContainer, CreateVolume, Engine, EngineError};
use muster_model::{
    ContainerState, Generation, Health, HealthSpec, Limits, MemoryLimit, Mount, MountSource,
    Resize, VolumeSpec,
};

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("says what it is", reports_info(engine)).await,
        run_check("a container ends with its exit code and words", reports_exit(engine, base))
            .await,
        run_check("a stopped container may end by itself", stops(engine, base)).await,
        run_check("one that does not is killed after its grace", kills(engine, base)).await,
        run_check("another grace period takes precedence", overrides_grace_period(engine, base))
            .await,
        run_check("a paused container continues", pauses(engine, base)).await,
        run_check("a signal ends a container", signals(engine, base)).await,
        run_check("a passing health check makes it healthy", health(engine, base, true)).await,
        run_check("a failing health check makes it unhealthy", health(engine, base, false)).await,
        run_check("volumes are made, listed and removed", volumes(engine, base)).await,
        run_check("a bad command is refused and leaves nothing", bad_command(engine, base)).await,
        run_check("the same Generation is taken over", takes_over(engine, base)).await,
        run_check("another Generation does not get the name", keeps_name(engine, base)).await,
        run_check("a container gets its usual name if it is free", renames(engine, base)).await,
        run_check("what is gone is stopped and removed", handles_missing_container(engine, base))
            .await,
        run_check("what a running container takes is told", reports_usage(engine, base)).await,
        run_check("limits are changed while it runs", resizes(engine, base)).await,
    ]
}

async fn resizes(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    const MIB: u64 = 1 << 20;
    let mut request = base.container("resizes", &SLEEP_FOREVER);
    (request.spec.resources.cpu_limit_millis, request.spec.resources.memory_limit) =
        (Some(500), Some(64 * MIB));
    let id = engine.run(&request).await?;
    let before = wait_running(engine, &id).await?;
    let limits = |cpu_millis, mib: u64| Limits { cpu_millis, memory: Some(mib * MIB) };
    ensure(before.limits == limits(Some(500), 64), || format!("{before:?}"))?;
    // Above Docker's default for memory and swap together, and below the previous value.
    for (cpu_millis, mib) in [(None, 200), (Some(250), 32)] {
        let limit = mib * MIB;
        let memory = MemoryLimit { limit, with_swap: 2 * limit as i64, reserved: limit };
        engine.resize(&id, &Resize { cpu_millis, memory: Some(memory) }).await?;
        let now = find(engine, &id).await?;
        let expected = limits(cpu_millis.or(Some(500)), mib);
        let is_same = now.as_ref().is_some_and(|now| {
            now.limits == expected && now.started == before.started && now.id == before.id
        });
        ensure(is_same, || format!("{now:?}"))?;
    }
    let memory = MemoryLimit { limit: MIB, with_swap: MIB as i64, reserved: 0 };
    ensure_refused(engine.resize(&id, &Resize { cpu_millis: None, memory: Some(memory) }).await)?;
    // The change persists when it is started again.
    engine.stop(&id).await?;
    engine.start(&id).await?;
    let again = wait_running(engine, &id).await?;
    ensure(again.limits == limits(Some(250), 32), || format!("{again:?}"))?;
    engine.remove(&id).await?;
    engine.resize(&id, &Resize { cpu_millis: Some(100), memory: None }).await?;
    raises_limits(engine, base).await
}

/// A limit cannot be removed, but it can be raised to the host's total.
async fn raises_limits(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let info = engine.info().await?;
    let id = engine.run(&base.container("unlimited", &SLEEP_FOREVER)).await?;
    let free = wait_running(engine, &id).await?;
    ensure(free.limits == Limits::default(), || format!("{free:?}"))?;
    for (millis, limit) in [(100, 64 << 20), (info.cpu_millis, info.memory)] {
        let with_swap = i64::try_from(limit).unwrap_or(i64::MAX).saturating_mul(2);
        let memory = Some(MemoryLimit { limit, with_swap, reserved: 0 });
        engine.resize(&id, &Resize { cpu_millis: Some(millis), memory }).await?;
        let now = find(engine, &id).await?;
        let expected = Limits { cpu_millis: Some(millis), memory: Some(limit) };
        ensure(now.as_ref().is_some_and(|now| now.limits == expected), || format!("{now:?}"))?;
    }
    Ok(engine.remove(&id).await?)
}

async fn reports_info(engine: &impl Engine) -> Result<(), CheckFailure> {
    let info = engine.info().await?;
    ensure(
        info.platform.starts_with("linux/")
            && info.cpu_millis >= 1000
            && info.memory > 0
            && info.version.contains('.')
            && info.api_version.starts_with("1."),
        || format!("{info:?}"),
    )
}

async fn reports_exit(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let request = base.container("ends", &FAILING);
    let id = engine.run(&request).await?;
    let exited = wait_exited(engine, &id).await?;
    ensure(exited.state.exit_code() == Some(3), || format!("{exited:?}"))?;
    ensure(
        exited.name == request.name
            && exited.replica == request.replica
            && exited.generation == request.generation
            && exited.spec_hash == request.spec_hash
            && exited.image == request.spec.image,
        || format!("{exited:?} is not as made: {request:?}"),
    )?;
    let texts = output(engine, &id).await?;
    ensure(texts == ("out\n".into(), "err\n".into()), || format!("wrote {texts:?}"))?;
    engine.remove(&id).await?;
    ensure(find(engine, &id).await?.is_none(), || "removed, and still listed".to_owned())
}

async fn stops(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("stops", &EXIT_ON_SIGTERM)).await?;
    wait_running(engine, &id).await?;
    // A shell that was not scheduled yet has not set up its trap.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while output(engine, &id).await?.0 != "ready\n" {
        ensure(Instant::now() < deadline, || "never was ready".to_owned())?;
        sleep(POLL_INTERVAL).await;
    }
    engine.stop(&id).await?;
    let exited = wait_exited(engine, &id).await?;
    engine.remove(&id).await?;
    ensure(exited.state.exit_code() == Some(0), || format!("{exited:?}"))
}

async fn overrides_grace_period(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("sooner", &SLEEP_FOREVER);
    request.spec.stop_grace_ms = Some(600_000);
    let id = engine.run(&request).await?;
    wait_running(engine, &id).await?;
    engine.stop_within(&id, Some(1)).await?;
    let exited = wait_exited(engine, &id).await?;
    engine.remove(&id).await?;
    ensure(exited.state.exit_code() == Some(137), || format!("{exited:?}"))
}

async fn pauses(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("pauses", &SLEEP_FOREVER)).await?;
    let running = wait_running(engine, &id).await?;
    // Repeating it changes nothing.
    for (paused, state) in [
        (true, ContainerState::Paused),
        (true, ContainerState::Paused),
        (false, ContainerState::Running),
        (false, ContainerState::Running),
    ] {
        engine.pause(&id, paused).await?;
        let now = wait_until(engine, &id, |found| found.state == state).await?;
        ensure(now.started == running.started, || format!("{now:?}"))?;
    }
    engine.pause(&id, true).await?;
    engine.stop_within(&id, Some(0)).await?;
    wait_exited(engine, &id).await?;
    engine.pause(&id, true).await?;
    engine.remove(&id).await?;
    Ok(engine.pause(&id, true).await?)
}

async fn signals(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("signals", &SLEEP_FOREVER)).await?;
    wait_running(engine, &id).await?;
    // Process 1 ignores signals without a handler.
    engine.signal(&id, "SIGHUP").await?;
    let after = find(engine, &id).await?;
    let runs = after.as_ref().is_some_and(|found| found.state == ContainerState::Running);
    ensure(runs, || format!("{after:?}"))?;
    engine.signal(&id, "SIGKILL").await?;
    let exited = wait_exited(engine, &id).await?;
    ensure(exited.state.exit_code() == Some(137), || format!("{exited:?}"))?;
    engine.signal(&id, "SIGHUP").await?;
    engine.remove(&id).await?;
    Ok(engine.signal(&id, "SIGHUP").await?)
}

async fn kills(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("kills", &SLEEP_FOREVER);
    request.spec.stop_grace_ms = Some(1000);
    let id = engine.run(&request).await?;
    wait_running(engine, &id).await?;
    engine.stop(&id).await?;
    let exited = wait_exited(engine, &id).await?;
    ensure(exited.state.exit_code() == Some(137), || format!("{exited:?}"))?;
    // Stopping it twice has no further effect.
    engine.stop(&id).await?;
    Ok(engine.remove(&id).await?)
}

async fn reports_usage(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("takes", &EXIT_ON_SIGTERM)).await?;
    wait_running(engine, &id).await?;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    let mut first = None;
    let usage = loop {
        let usage = engine.usage(&id).await?;
        let before = *first.get_or_insert(usage.unwrap_or_default().cpu_nanos);
        // A new process may not have been scheduled yet.
        if let Some(usage) = usage.filter(|usage| usage.cpu_nanos > before && usage.pids > 0) {
            break usage;
        }
        ensure(Instant::now() < deadline, || format!("never took anything: {usage:?}"))?;
        sleep(POLL_INTERVAL).await;
    };
    ensure(usage.memory > 0 && usage.memory <= usage.memory_limit, || format!("{usage:?}"))?;
    engine.remove(&id).await?;
    let gone = engine.usage(&id).await?;
    ensure(gone.is_none(), || format!("removed, and still takes {gone:?}"))
}

async fn health(engine: &impl Engine, base: &Base, passes: bool) -> Result<(), CheckFailure> {
    let (name, test, verdict) = match passes {
        true => ("passes", "true", Health::Healthy),
        false => ("fails", "false", Health::Unhealthy),
    };
    let mut request = base.container(name, &SLEEP_FOREVER);
    request.spec.health = Some(HealthSpec {
        test: Some(vec!["CMD".to_owned(), test.to_owned()]),
        interval_ms: Some(1000),
        timeout_ms: Some(5000),
        retries: Some(2),
        ..HealthSpec::default()
    });
    let id = engine.run(&request).await?;
    wait_until(engine, &id, |found| found.health == Health::Starting).await?;
    wait_until(engine, &id, |found| found.health == verdict).await?;
    Ok(engine.remove(&id).await?)
}

async fn volumes(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let spec = VolumeSpec { name: base.name("volume"), ..VolumeSpec::default() };
    let mut volume = CreateVolume { app: base.prefix.clone(), key: "data".to_owned(), spec };
    engine.ensure_volume(&volume).await?;
    engine.ensure_volume(&volume).await?;
    let listed = engine.volumes().await?;
    let is_listed = |found: &crate::Labelled| {
        found.name == volume.spec.name && found.app == volume.app && found.key == volume.key
    };
    ensure(listed.iter().any(is_listed), || format!("{listed:?}"))?;
    let found = engine.volume(&volume.spec.name).await?;
    ensure(found.as_ref().is_some_and(|found| found.driver == "local"), || format!("{found:?}"))?;
    volume_has_users(engine, base, &volume.spec.name).await?;
    engine.remove_volume(&volume.spec.name).await?;
    engine.remove_volume(&volume.spec.name).await?;
    let left = engine.volumes().await?;
    ensure(!left.iter().any(is_listed), || format!("{left:?}"))?;
    let found = engine.volume(&volume.spec.name).await?;
    ensure(found.is_none(), || format!("{found:?}"))?;
    volume.spec.external = true;
    let refusal = engine.ensure_volume(&volume).await;
    ensure(matches!(refusal, Err(EngineError::Refused { status: 404, .. })), || {
        format!("an external volume that is missing: {refusal:?}")
    })
}

async fn volume_has_users(
    engine: &impl Engine,
    base: &Base,
    volume: &str,
) -> Result<(), CheckFailure> {
    let mut request = base.container("user", &SLEEP_FOREVER);
    request.volumes = BTreeMap::from([("data".to_owned(), volume.to_owned())]);
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
    request.spec.mounts = vec![Mount { target: "/data".to_owned(), read_only: false, source }];
    let id = engine.run(&request).await?;
    let users = engine.volume_users(volume).await?;
    ensure(users.iter().eq([&request.name]), || format!("{users:?} while it runs"))?;
    let writers = engine.volume_writers(volume).await?;
    ensure(writers == users, || format!("{writers:?} write while it runs"))?;
    engine.pause(&id, true).await?;
    let writers = engine.volume_writers(volume).await?;
    ensure(writers.is_empty(), || format!("{writers:?} write while it is paused"))?;
    engine.pause(&id, false).await?;
    engine.stop(&id).await?;
    // Some versions list it as running for a moment.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let users = engine.volume_users(volume).await?;
        if users.is_empty() {
            break;
        }
        ensure(Instant::now() < deadline, || format!("{users:?} after it has stopped"))?;
        sleep(POLL_INTERVAL).await;
    }
    let all = engine.local_volumes(false).await?;
    let found = all.iter().find(|one| one.name == volume);
    ensure(found.is_some_and(|volume| volume.containers.contains(&request.name)), || {
        format!("{found:?}")
    })?;
    Ok(engine.remove(&id).await?)
}

async fn bad_command(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let request = base.container("bad", &MISSING_PROGRAM);
    let refusal = engine.run(&request).await;
    let Err(EngineError::Refused { detail, .. }) = &refusal else {
        return Err(CheckFailure(format!("{refusal:?}")));
    };
    ensure(detail == "exec: \"nosuch\": executable file not found in $PATH", || {
        format!("said {detail:?}")
    })?;
    let left = engine.containers().await?;
    ensure(left.iter().all(|found| found.name != request.name), || "a container is left".to_owned())
}

async fn takes_over(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("again", &SLEEP_FOREVER);
    request.spec.stop_grace_ms = Some(0);
    let id = engine.run(&request).await?;
    wait_running(engine, &id).await?;
    ensure(engine.run(&request).await? == id, || "running: made a second one".to_owned())?;
    engine.stop(&id).await?;
    wait_exited(engine, &id).await?;
    ensure(engine.run(&request).await? == id, || "ended: made a second one".to_owned())?;
    wait_running(engine, &id).await?;
    engine.stop(&id).await?;
    engine.start(&id).await?;
    wait_running(engine, &id).await?;
    Ok(engine.remove(&id).await?)
}

async fn keeps_name(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let request = base.container("name", &SLEEP_FOREVER);
    let id = engine.run(&request).await?;
    let mut newer = request.clone();
    newer.generation = Generation(2);
    let refusal = engine.run(&newer).await;
    engine.remove(&id).await?;
    ensure(matches!(refusal, Err(EngineError::Refused { status: 409, .. })), || {
        format!("{refusal:?}")
    })
}

async fn renames(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let usual = base.name("usual");
    let request = CreateContainer {
        usual_name: Some(usual.clone()),
        ..base.container("old", &SLEEP_FOREVER)
    };
    let old = engine.run(&request).await?;
    wait_until(engine, &old, |found| found.name == usual).await?;
    ensure(engine.run(&request).await? == old, || "renamed: made a second one".to_owned())?;
    let newer =
        CreateContainer { name: base.name("new"), generation: Generation(2), ..request.clone() };
    let new = engine.run(&newer).await?;
    wait_until(engine, &new, |found| found.name == newer.name).await?;
    ensure_refused(engine.rename(&new, &usual).await)?;
    engine.rename(&old, &request.name).await?;
    engine.rename(&new, &usual).await?;
    wait_until(engine, &new, |found| found.name == usual).await?;
    wait_until(engine, &old, |found| found.name == request.name).await?;
    engine.remove(&old).await?;
    engine.remove(&new).await?;
    Ok(engine.rename(&old, &request.name).await?)
}

async fn handles_missing_container(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let name = base.name("never-made");
    engine.stop(&name).await?;
    engine.remove(&name).await?;
    let refusal = engine.start(&name).await;
    ensure(matches!(refusal, Err(EngineError::Refused { status: 404, .. })), || {
        format!("start: {refusal:?}")
    })?;
    let refusal = output(engine, &name).await;
    ensure(refusal.is_err(), || format!("logs: {refusal:?}"))
}
