//! Checks that need real processes: the container's view of its settings.

use std::collections::BTreeMap;
use std::time::Duration;

use data_encoding::BASE64;
use tokio::time::Instant;

use super::{
    Base, CheckFailure, Outcome, SLEEP_FOREVER, WAIT_TIMEOUT, ensure, ensure_refused, output,
    run_check, wait_exited, wait_running,
};
use crate::{CreateContainer, CreateVolume, Engine, EngineError, Exec, OUTPUT_MAX};
use muster_model::{FileSpec, Hook, Mount, MountSource, NewFiles, PreStopHooks, VolumeSpec};

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("files have owner, mode and folders", files(engine, base)).await,
        run_check("files reach a read-only container", files_read_only(engine, base)).await,
        run_check("secrets are read by a user without rights", secrets(engine, base)).await,
        run_check("secrets are written again in place", rewrites_secrets(engine, base)).await,
        run_check("a running container gets new files and a signal", reloads(engine, base)).await,
        run_check("files are seen below a tmpfs mount", files_tmpfs(engine, base)).await,
        run_check("a volume keeps what was written", volume_persists(engine, base)).await,
        run_check("the process sees its settings", settings(engine, base)).await,
        run_check("a terminal's output is read", terminal(engine, base)).await,
        run_check("a command in a container ends as it does", runs_commands(engine, base)).await,
        run_check("a command that takes too long is given up", exec_times_out(engine, base)).await,
        run_check("a step and its last words are known by labels", labels(engine, base)).await,
    ]
}

/// Runs `script` in a temporary container and returns its output.
pub(super) async fn run_script(
    engine: &impl Engine,
    mut request: CreateContainer,
    script: &str,
) -> Result<String, CheckFailure> {
    request.spec.command =
        Some(vec!["sh".to_owned(), "-c".to_owned(), format!("exec 2>&1; {script}")]);
    let id = engine.run(&request).await?;
    wait_exited(engine, &id).await?;
    let (text, errors) = output(engine, &id).await?;
    engine.remove(&id).await?;
    Ok(text + &errors)
}

pub(super) fn expect(actual: &str, expected: &str) -> Result<(), CheckFailure> {
    ensure(actual == expected, || format!("said {actual:?}, not {expected:?}"))
}

fn token() -> FileSpec {
    FileSpec {
        target: "/run/secrets/deep/token".to_owned(),
        content: BASE64.encode(b"s3cret\n"),
        uid: 12,
        gid: 34,
        mode: 0o440,
        secret: false,
        external: None,
        mount: None,
    }
}

const SHOW: &str = "cat /run/secrets/deep/token; stat -c '%u:%g %a' /run/secrets/deep/token";

async fn files(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("files", &[]);
    let top = FileSpec { target: "/top".to_owned(), ..token() };
    let shared = FileSpec { target: "/tmp/x".to_owned(), ..token() };
    request.spec.files = vec![token(), top, shared];
    let script = format!("{SHOW}; stat -c '%u:%g %a' /run/secrets /run/secrets/deep /tmp /top");
    let expected = "s3cret\n12:34 440\n0:0 755\n0:0 755\n0:0 1777\n12:34 440\n";
    expect(&run_script(engine, request, &script).await?, expected)
}

async fn files_read_only(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("files-ro", &[]);
    request.spec.files = vec![token()];
    request.spec.read_only = true;
    let script = format!("{SHOW}; touch /new 2>/dev/null || echo refused");
    expect(&run_script(engine, request.clone(), &script).await?, "s3cret\n12:34 440\nrefused\n")?;
    request.spec.files = vec![FileSpec { target: "/top".to_owned(), ..token() }];
    ensure_refused(engine.run(&request).await)
}

/// Tests locations where other files cannot be copied: below a folder that the image lacks, in a read-only root, and in
/// memory.
async fn secrets(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("secrets", &[]);
    let at = |target: &str| FileSpec { target: target.to_owned(), secret: true, ..token() };
    let targets = ["/run/secrets/deep/token", "/top", "/memory/token", "/a:b"];
    request.spec.files = targets.map(at).to_vec();
    request.spec.read_only = true;
    request.spec.user = Some("12:1".to_owned());
    request.spec.mounts = vec![tmpfs("/memory", None)];
    let script = "for f in /run/secrets/deep/token /top /memory/token /a:b; do cat $f; stat -c '%u:%g %a' $f; done; \
                  { echo x > /top; } 2>/dev/null || echo refused";
    let expected = format!("{}refused\n", "s3cret\n12:34 440\n".repeat(4));
    expect(&run_script(engine, request, script).await?, &expected)
}

async fn rewrites_secrets(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let secret = |text: &str| FileSpec {
        content: BASE64.encode(text.as_bytes()),
        mode: 0o444,
        secret: true,
        ..token()
    };
    let mut request = base.container("secrets-again", &SLEEP_FOREVER);
    request.spec.files = vec![secret("first\n")];
    let id = engine.run(&request).await?;
    for text in ["longer than before\n", "short\n"] {
        // It has no file at the other target.
        let files = [secret(text), FileSpec { target: "/other".to_owned(), ..secret(text) }];
        engine.write_secrets(&id, &files).await?;
        let end = engine.exec(&id, &command("cat /run/secrets/deep/token", WAIT_TIMEOUT)).await?;
        ensure(end.code == 0 && end.output == text, || format!("{end:?}"))?;
    }
    engine.remove(&id).await?;
    Ok(engine.write_secrets(&id, &request.spec.files).await?)
}

async fn reloads(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let file = |target: &str, text: &str, secret| FileSpec {
        target: target.to_owned(),
        content: BASE64.encode(text.as_bytes()),
        secret,
        ..token()
    };
    let files = |text: &str| {
        vec![file("/run/secrets/key", text, true), file("/conf/one", text, false), token()]
    };
    let script = "look() { cat /run/secrets/key /conf/one > /tmp/seen; }; trap look USR1; look; \
                  while :; do sleep 0.1; done";
    let mut request = base.container("reloads", &["sh", "-c", script]);
    request.spec.files = files("old\n");
    let id = engine.run(&request).await?;
    wait_for_content(engine, &id, "old\nold").await?;
    request.spec.files = files("new\n");
    let signal = Some("SIGUSR1".to_owned());
    let new = NewFiles { spec: request.spec.clone(), spec_hash: "new".to_owned(), signal };
    engine.reload(&id, &new).await?;
    wait_for_content(engine, &id, "new\nnew").await?;
    let found = engine.containers().await?.into_iter().find(|container| container.id == id);
    ensure(found.as_ref().is_some_and(|container| container.files_of() == "new"), || {
        format!("{found:?}")
    })?;
    engine.remove(&id).await?;
    Ok(engine.reload(&id, &new).await?)
}

/// Waits until the program in a container has read this content.
async fn wait_for_content(engine: &impl Engine, id: &str, text: &str) -> Result<(), CheckFailure> {
    let line = format!("until [ \"$(cat /tmp/seen)\" = '{text}' ]; do sleep 0.1; done");
    let end = engine.exec(id, &command(&line, WAIT_TIMEOUT)).await?;
    ensure(end.code == 0, || format!("{end:?}"))
}

async fn files_tmpfs(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("files-tmpfs", &[]);
    request.spec.files = vec![token()];
    request.spec.mounts = vec![tmpfs("/run", None)];
    expect(&run_script(engine, request, SHOW).await?, "s3cret\n12:34 440\n")
}

fn mount(target: &str, source: MountSource) -> Mount {
    Mount { target: target.to_owned(), read_only: false, source }
}

fn tmpfs(target: &str, mode: Option<u32>) -> Mount {
    mount(target, MountSource::Tmpfs { size: Some(1 << 20), mode, options: vec![] })
}

async fn volume_persists(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let spec = VolumeSpec { name: base.name("kept"), ..VolumeSpec::default() };
    let volume = CreateVolume { app: base.prefix.clone(), key: "kept".to_owned(), spec };
    engine.ensure_volume(&volume).await?;
    let mut request = base.container("keeps", &[]);
    request.volumes = BTreeMap::from([("kept".to_owned(), volume.spec.name.clone())]);
    let source = MountSource::Volume { name: "kept".to_owned(), nocopy: false, subpath: None };
    request.spec.mounts = vec![mount("/data", source)];
    expect(&run_script(engine, request.clone(), "echo kept > /data/file").await?, "")?;
    expect(&run_script(engine, request, "cat /data/file").await?, "kept\n")?;
    let name = &volume.spec.name;
    let all = engine.local_volumes(true).await?;
    let found = all.iter().find(|volume| volume.name == *name);
    let is_there =
        found.is_some_and(|volume| volume.size > Some(0) && volume.containers.is_empty());
    ensure(is_there, || format!("{found:?} is listed"))?;
    Ok(engine.remove_volume(name).await?)
}

async fn settings(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("settings", &[]);
    let spec = &mut request.spec;
    spec.environment = BTreeMap::from([("WORD".to_owned(), "a b=c".to_owned())]);
    spec.user = Some("5:6".to_owned());
    spec.working_dir = Some("/tmp".to_owned());
    spec.ulimits = BTreeMap::from([("nofile".to_owned(), (100, 200))]);
    spec.init = Some(true);
    spec.extra_hosts = vec!["other:192.0.2.7".to_owned()];
    spec.resources.memory_limit = Some(64 << 20);
    spec.mounts = vec![tmpfs("/memory", Some(0o1777))];
    let script = "echo \"$WORD\"; id -u; id -g; pwd; ulimit -n; hostname; grep -c 192.0.2.7 /etc/hosts; \
                  grep -c ' /memory tmpfs' /proc/mounts; test $$ = 1 || echo init";
    let expected = "a b=c\n5\n6\n/tmp\n100\nsettings-1\n1\n1\ninit\n";
    expect(&run_script(engine, request, script).await?, expected)
}

async fn terminal(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("terminal", &[]);
    request.spec.tty = true;
    expect(&run_script(engine, request, "echo one; printf two").await?, "one\r\ntwo")
}

fn command(script: &str, limit: Duration) -> Exec {
    let command = ["sh", "-c", script].map(str::to_owned).to_vec();
    let environment = BTreeMap::from([("WORD".to_owned(), "a b".to_owned())]);
    let hook = Hook {
        command,
        user: Some("5:6".to_owned()),
        working_dir: Some("/tmp".to_owned()),
        environment,
        ..Hook::default()
    };
    Exec { hook, limit }
}

async fn runs_commands(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("commands", &SLEEP_FOREVER)).await?;
    let script = "exec 2>&1; echo \"$WORD\"; id -u; id -g; pwd; echo bad >&2; exit 3";
    let end = engine.exec(&id, &command(script, WAIT_TIMEOUT)).await?;
    ensure(end.code == 3 && end.output == "a b\n5\n6\n/tmp\nbad\n", || format!("{end:?}"))?;
    let long = "i=0; while [ $i -lt 3000 ]; do echo 0123456789; i=$((i+1)); done; echo last";
    let end = engine.exec(&id, &command(long, WAIT_TIMEOUT)).await?;
    let kept = end.output.len() <= OUTPUT_MAX && end.output.ends_with("0123456789\nlast\n");
    ensure(end.code == 0 && kept, || format!("{} bytes: {end:?}", end.output.len()))?;
    engine.remove(&id).await?;
    ensure_refused(engine.exec(&id, &command("true", WAIT_TIMEOUT)).await)
}

/// Whether it is also killed depends on the environment: see the cluster tests.
async fn exec_times_out(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let id = engine.run(&base.container("late", &SLEEP_FOREVER)).await?;
    let start = Instant::now();
    let late = engine.exec(&id, &command("exec sleep 3600", Duration::from_millis(500))).await;
    let timed_out =
        matches!(late, Err(EngineError::TimedOut { .. })) && start.elapsed() < WAIT_TIMEOUT;
    ensure(timed_out, || format!("{late:?} after {:?}", start.elapsed()))?;
    Ok(engine.remove(&id).await?)
}

async fn labels(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut request = base.container("labels", &SLEEP_FOREVER);
    request.spec.hooks.pre_stop = vec![command("true", WAIT_TIMEOUT).hook];
    let id = engine.run(&request).await?;
    let found = wait_running(engine, &id).await?;
    ensure(found.farewell == PreStopHooks::of(&request.spec) && found.step.is_none(), || {
        format!("{found:?}")
    })?;
    engine.remove(&id).await?;
    request.step = Some(4);
    let id = engine.run(&request).await?;
    let found = wait_running(engine, &id).await?;
    ensure(found.step == Some(4) && found.farewell.is_none(), || format!("{found:?}"))?;
    Ok(engine.remove(&id).await?)
}
