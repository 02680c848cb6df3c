//! Bind-mounted folders and files and anonymous volumes in moves, drains, backups and failovers.

use std::path::Path;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::support::{
    Cluster, CommandOutput, LONG_TIMEOUT, SHORT_TIMEOUT, repository_file, wait_for,
};
use crate::volumes::moves::DATABASE;
use crate::volumes::snapshots::{RESTIC, weaken_key};

/// Every kind of local data.
const NOTES: &str = "services:
  notes:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: ['./my data:/d/folder', './my data/inner:/d/inner', './notes.db:/d/file/x', /d/anonymous, 'named:/d/named',
              'bound:/d/bound', '/srv/uploads:/d/uploads', '/srv/media:/media', '/var/log:/log:ro']
volumes:
  named:
  bound: {driver_opts: {type: none, o: bind, device: /srv/notes/bound}}
";
/// Shares a part of a folder with `notes`.
const VIEWER: &str = "services:
  viewer:
    image: busybox:1
    command: sleep 1d
    stop_signal: SIGKILL
    volumes: ['/srv/uploads/photos:/d/photos', 'own:/d/own', /d/anonymous, '/srv/media:/media:ro']
volumes:
  own:
";
const CACHE: &str = "services:
  cache: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, volumes: [/d/anonymous]}
";
const APPS: [&str; 3] = ["notes", "viewer", "cache"];
const CHOICES: &str = "--include /srv/uploads --exclude /srv/media";

fn sh(cluster: &Cluster, host: &str, line: &str) -> CommandOutput {
    cluster.shell(host, Path::new("/srv"), line)
}

/// Writes the Compose file of a project in `/srv`.
fn add_project(cluster: &Cluster, host: &str, app: &str, text: &str) {
    let folder = cluster.compose(app, text);
    sh(cluster, host, &format!("cp -r {} .", folder.display())).success();
}

/// Starts apps from `/srv` on the first of two hosts.
fn setup(images: &[&str], prepare: &str, apps: &[(&str, &str)]) -> Cluster {
    let cluster = Cluster::with_images(2, images);
    sh(&cluster, "h1", &format!("{prepare} && MUSTER host drain h2")).success();
    for (app, text) in apps {
        add_project(&cluster, "h1", app, text);
        sh(&cluster, "h1", &format!("cd {app} && MUSTER up")).success();
    }
    sh(&cluster, "h1", "MUSTER host activate h2").success();
    cluster
}

/// Creates a repository, and backs up all apps.
fn back_up(cluster: &Cluster) {
    let shared = cluster.folder("backups");
    let set = "mkdir nas && echo 'a b c' >pass && MUSTER backup set $PWD/nas --password-file pass --no-schedule";
    cluster.shell("h1", &shared, set).success();
    weaken_key(cluster, &shared, "nas");
    sh(cluster, "h1", "MUSTER backup run").success();
}

fn setup_all_kinds(images: &[&str]) -> Cluster {
    let prepare = "mkdir -p notes/bound media && touch notes/notes.db && echo film >media/film";
    let cluster =
        setup(images, prepare, &Vec::from_iter(APPS.into_iter().zip([NOTES, VIEWER, CACHE])));
    write_all(&cluster, "h1", "first");
    cluster
}

fn write_all(cluster: &Cluster, host: &str, text: &str) {
    for app in APPS {
        sh(
            cluster,
            host,
            &format!(
                "MUSTER exec -p {app} -T {app} sh -c 'for d in /d/*; do echo {text} >$d/x; done'"
            ),
        )
        .success();
    }
}

/// Checks the first containers that run on a host, so a start on incomplete data fails the test.
#[track_caller]
fn assert_all(cluster: &Cluster, host: &str, text: &str) {
    for (app, n_mounts) in APPS.into_iter().zip([7, 3, 1]) {
        let read = format!("MUSTER exec -p {app} -T {app} sh -c 'grep -lx {text} /d/*/x; true'");
        let mut last = None;
        wait_for(&format!("`{app}` runs on {host}"), LONG_TIMEOUT, || {
            !cluster.containers(host, app).is_empty()
                && last.insert(sh(cluster, host, &read)).code == 0
        });
        let found = last.expect("it was awaited").stdout;
        assert_eq!(found.lines().count(), n_mounts, "`{app}` only has `{text}` in {found}");
    }
}

#[track_caller]
fn await_marker(cluster: &Cluster, host: &str, current: &str) {
    let line = format!(
        "test $(readlink uploads notes/notes.db 'notes/my data' notes/bound | grep -c moved-to-{current}) = 4"
    );
    wait_for("the old folders are set aside", SHORT_TIMEOUT, || sh(cluster, host, &line).code == 0);
}

#[test]
fn shared_folders_move_together_and_are_restored() {
    let cluster = &setup_all_kinds(&["busybox:1", RESTIC]);
    let mv = "MUSTER volume mv './notes/my data' h2";
    sh(cluster, "h1", mv).assert_exit(1, "muster volume include /srv/media");
    sh(cluster, "h1", &format!("MUSTER volume protect -y --off {CHOICES}")).success();
    sh(cluster, "h2", "mkdir uploads && echo theirs >uploads/x").success();
    sh(cluster, "h1", &format!("{mv} --replace")).assert_exit(1, "`/srv/uploads` already exists");
    sh(cluster, "h2", "grep theirs uploads/x && rm uploads/x").success();

    sh(cluster, "h1", "MUSTER host drain --with-volumes h1 && MUSTER host activate h1").success();
    assert_all(cluster, "h2", "first");
    await_marker(cluster, "h1", "h2");
    sh(
        cluster,
        "h1",
        "grep film media/film && grep first uploads.old-*/x && grep first notes/notes.db.old-*",
    )
    .success();
    write_all(cluster, "h2", "second");
    let stale = "cd notes && rm notes.db && echo stale >notes.db && MUSTER up && MUSTER restart && rm notes.db";
    sh(cluster, "h1", stale).assert_exit(0, "`/srv/notes/notes.db` is on host `h2`");
    assert_all(cluster, "h2", "second");

    back_up(cluster);
    assert_all(cluster, "h2", "second");
    write_all(cluster, "h2", "third");
    for app in APPS {
        sh(cluster, "h1", &format!("MUSTER restore -y -p {app}")).success();
    }
    assert_all(cluster, "h2", "second");
    sh(cluster, "h2", "MUSTER volume recover -y notes/notes.db.old-* && grep third notes/notes.db")
        .success();

    sh(cluster, "h2", "MUSTER volume mv /srv/uploads h1 --replace").success();
    await_marker(cluster, "h2", "h1");
    sh(
        cluster,
        "h1",
        "MUSTER down -v -p viewer && MUSTER down -v -p notes && MUSTER volume prune -y",
    )
    .success();
    sh(cluster, "h1", "MUSTER volume rm -y /srv/uploads")
        .assert_exit(1, "does not delete mounted folders");
    sh(cluster, "h1", "grep second uploads/photos/x && grep third notes/notes.db").success();
}

#[test]
fn shared_folders_fail_over_together_in_both_directions() {
    let cluster = &setup_all_kinds(&["busybox:1"]);
    let plan = sh(cluster, "h1", "MUSTER volume protect --dry-run").success();
    assert!(
        plan.lines()
            .any(|line| line.contains(" /srv/media ") && line.ends_with("include or exclude it")),
        "{plan}"
    );
    let protect = format!("MUSTER volume protect -y --every 1h --timeout 2m {CHOICES}");
    for (from, to, text) in [("h1", "h2", "first"), ("h2", "h1", "second")] {
        sh(cluster, from, &protect).success();
        write_all(cluster, from, "late");
        cluster.control(&["kill", from]);
        let promote = "MUSTER volume failover -y /srv/uploads";
        wait_for("the host counts as dead", LONG_TIMEOUT, || {
            sh(cluster, to, &format!("{promote} --dry-run")).code == 0
        });
        sh(cluster, to, promote).success();
        sh(
            cluster,
            to,
            "MUSTER volume promote -y $(docker volume ls -q | sed -n '/^cache/s/.standby$//p')",
        )
        .success();
        assert_all(cluster, to, text);
        write_all(cluster, to, "second");
        cluster.boot(from);
        await_marker(cluster, from, to);
        sh(cluster, from, "grep late uploads.old-*/photos/x && grep late notes/notes.db.old-*")
            .success();
        sh(
            cluster,
            "h1",
            "cd notes && MUSTER down -p viewer && MUSTER up && cd ../viewer && MUSTER up",
        )
        .success();
        let write = format!("cd /d/anonymous && echo second >x && touch new-on-{to}");
        sh(cluster, to, &format!("MUSTER exec -p viewer -T viewer sh -c '{write}'")).success();
        assert_all(cluster, to, "second");
        // The next update would be an hour away.
        sh(cluster, to, &protect.replace("--every 1h", "--every 10s")).success();
        let copied = format!("ls /var/lib/docker/volumes/*.standby/_data/*/new-on-{to}");
        wait_for("the new anonymous volume is copied", LONG_TIMEOUT, || {
            sh(cluster, from, &copied).code == 0
        });
    }
    sh(cluster, "h1", &format!("{protect} && MUSTER stop -p viewer && mv uploads away")).success();
    sh(cluster, "h1", "cd viewer && MUSTER up --wait-timeout 1; true").success();
    wait_for("no empty folder takes its place", SHORT_TIMEOUT, || {
        sh(cluster, "h1", "MUSTER ps -p viewer").stdout.contains("has disappeared")
    });
    sh(cluster, "h1", "mv -T away uploads && MUSTER volume protect -y --off").success();
    let copies = "(docker volume ls -q; ls -A . notes) | grep standby";
    wait_for("the copies are removed", SHORT_TIMEOUT, || sh(cluster, "h2", copies).code == 1);
}

const JOURNAL: &str = "services:
  web:
    image: python:3.11-slim
    command: python3 /app.py
    ports: ['8000:8000']
    volumes: ['./journal_app.py:/app.py:ro', './data:/data', '/srv/uploads:/uploads']
";
const FLOATING: &str = "10.77.0.200";

fn now_millis() -> u128 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is set").as_millis()
}

/// Each write is its own time. Prints the downtime and the lost writes, which depend on the machine's load.
#[test]
fn two_hosts_with_a_witness_fail_over_in_turn() {
    let prepare = format!(
        "mkdir journal && cp {} journal",
        repository_file("tests/cluster/support/journal_app.py").display()
    );
    let shop = DATABASE.replace("    volumes:", "    ports: ['5432:5432']\n    volumes:");
    let cluster = &setup(
        &["postgres:15", "python:3.11-slim"],
        &prepare,
        &[("shop", &shop), ("journal", JOURNAL)],
    );
    let nas = cluster.folder("nas");
    sh(cluster, "h1", &format!("MUSTER network address add {FLOATING}")).success();
    let protect = "MUSTER volume protect -y --timeout 3m";
    sh(
        cluster,
        "h1",
        &format!(
            "{protect} --every 10s --failover auto --include /srv/uploads --witness {}",
            nas.display()
        ),
    )
    .success();
    for (from, to) in [("h1", "h2"), ("h2", "h1")] {
        cluster.docker(
            to,
            &[
                "run",
                "-d",
                "--name",
                "client",
                "--network",
                "host",
                "-e",
                "PGPASSWORD=secret",
                "-e",
                "PGCONNECT_TIMEOUT=2",
                "--entrypoint",
                "sleep",
                "postgres:15",
                "1d",
            ],
        );
        let client = |program: &str| {
            sh(cluster, to, &format!("docker exec client {program} -U postgres -h {FLOATING}"))
        };
        let sql = |text: &str| client(&format!("psql -Atqc '{text}'"));
        let get = |path: &str| {
            sh(
                cluster,
                "outside",
                &format!("curl -fsm 12 --connect-timeout 1 {FLOATING}:8000/{path}"),
            )
        };
        let answer = || {
            get("").code == 0
                && sql("CREATE TABLE IF NOT EXISTS log (n bigint PRIMARY KEY)").code == 0
        };
        wait_for("the apps answer", LONG_TIMEOUT, answer);
        let n_updates = || cluster.output_of(to, "agent").matches("updated a standby copy").count();
        let (before, mut confirmed) = (n_updates(), Vec::new());
        wait_for("two updates of each copy", LONG_TIMEOUT, || {
            let now = now_millis();
            sql(&format!("INSERT INTO log VALUES ({now})")).success();
            get(&format!("add/{now}")).success();
            confirmed.push(now);
            n_updates() >= before + 5
        });
        let start = Instant::now();
        cluster.control(&["kill", from]);
        wait_for("the apps answer again", LONG_TIMEOUT, answer);
        let downtime = start.elapsed();
        client("pg_amcheck --install-missing --heapallindexed -d postgres").success();
        let lost = [sql("SELECT n FROM log ORDER BY n"), get("")].map(|output| {
            let rows = Vec::from_iter(
                output.success().lines().map(|line| line.parse::<u128>().expect(line)),
            );
            assert_eq!(rows[0] < confirmed[0], from == "h2", "the first round is still there");
            let kept = Vec::from_iter(rows.into_iter().filter(|row| *row >= confirmed[0]));
            assert!(!kept.is_empty() && confirmed.starts_with(&kept), "{kept:?} of {confirmed:?}");
            confirmed[confirmed.len() - 1] - kept[kept.len() - 1]
        });
        println!(
            "{from} lost power: down for {downtime:.1?}; PostgreSQL and SQLite lost the last {lost:?} ms"
        );
        cluster.boot(from);
        cluster.await_alive(to, 2);
        sh(cluster, to, protect).success();
    }
}

#[test]
fn remaining_app_fails_over_with_the_newest_copy_of_a_shared_folder() {
    let cluster = &setup_all_kinds(&["busybox:1"]);
    let (protect, nas) = ("MUSTER volume protect -y --timeout 2m", cluster.folder("nas"));
    sh(
        cluster,
        "h1",
        &format!("{protect} --every 1h --failover auto {CHOICES} --witness {}", nas.display()),
    )
    .success();
    let predicted = sh(cluster, "h2", "MUSTER host whatif h1");
    assert_eq!(predicted.stdout.matches("to `h2`").count(), APPS.len(), "{predicted:?}");
    cluster.control(&["kill", "h1"]);
    assert_all(cluster, "h2", "first");
    cluster.boot("h1");
    await_marker(cluster, "h1", "h2");
    sh(cluster, "h2", protect).success();

    write_all(cluster, "h2", "second");
    sh(cluster, "h2", &format!("{protect} --every 10s && MUSTER down -p notes")).success();
    wait_for("the other app has the data copied", LONG_TIMEOUT, || {
        sh(cluster, "h1", "grep second notes/.bound.standby-*/x").code == 0
            && sh(
                cluster,
                "h2",
                &format!("{protect} && MUSTER history viewer | grep '[*].*protect'"),
            )
            .code
                == 0
    });
    cluster.control(&["kill", "h2"]);
    wait_for("the other app takes over", LONG_TIMEOUT, || {
        !cluster.containers("h1", "viewer").is_empty()
    });
    sh(cluster, "h1", "cd notes && MUSTER up").success();
    // `down` has set the anonymous volume aside.
    sh(cluster, "h1", "MUSTER exec -p notes -T notes sh -c 'echo second >/d/anonymous/x'")
        .success();
    assert_all(cluster, "h1", "second");
}

#[test]
fn move_keeps_a_volume_that_its_source_lacks() {
    let app =
        CACHE.replace("/d/anonymous", "'./data:/d', 'aa:/a', 'bb:/b'") + "volumes: {aa: , bb: }";
    let cluster = &setup(&["busybox:1"], "true", &[("notes", &app)]);
    let run = |host, line: &str| sh(cluster, host, line).success();
    run("h1", "MUSTER exec -p notes -T cache touch /a/x /b/x && MUSTER volume mv notes_aa h2");
    run("h2", "MUSTER rm -sf -p notes");
    wait_for("the volume is free", SHORT_TIMEOUT, || {
        sh(cluster, "h2", "docker volume rm notes_bb").code == 0
    });
    sh(cluster, "h1", "MUSTER volume mv --replace notes_aa h1")
        .assert_exit(1, "the source has no such volume");
    run("h1", "ls /var/lib/docker/volumes/notes_bb/_data/x");
}

#[test]
fn removed_app_returns_to_its_folder_without_disturbing_the_other() {
    let gallery = CACHE.replace("/d/anonymous", "'/srv/uploads:/d'");
    let notes = CACHE.replace("/d/anonymous", "'/srv/uploads:/d', './data:/data'");
    let prepare = "mkdir -p uploads notes/data && echo mine | tee uploads/x >notes/data/x";
    let cluster = &setup(&["busybox:1"], prepare, &[("gallery", &gallery), ("notes", &notes)]);
    let run = |line: &str| sh(cluster, "h1", line).success();
    run("MUSTER volume include -y /srv/uploads && MUSTER volume mv /srv/uploads h2");
    run("MUSTER down -v -p notes && MUSTER volume mv /srv/uploads h1");
    sh(cluster, "h1", "cd notes && MUSTER up")
        .assert_exit(1, "`/srv/notes/data`, which is on `h2`");
    run("MUSTER volume mv /srv/uploads h2 && cd notes && MUSTER up");
    assert_eq!(run("MUSTER exec -p notes -T cache cat /d/x /data/x"), "mine\nmine");
}

#[test]
fn app_that_is_down_follows_a_shared_folder_until_its_own_are_deleted() {
    let viewer = CACHE.replace("/d/anonymous", "'/srv/uploads:/d', 'aa:/a'") + "volumes: {aa: }";
    let notes = CACHE.replace("/d/anonymous", "'/srv/uploads:/d', './data:/data', 'bb:/b'")
        + "volumes: {bb: }";
    let prepare = "mkdir -p uploads notes/data && echo mine >notes/data/x";
    let cluster = &setup(&["busybox:1"], prepare, &[("gallery", &viewer), ("notes", &notes)]);
    let run = |host, line: &str| sh(cluster, host, line).success();
    let protect = "MUSTER volume protect -y --timeout 2m --include /srv/uploads";
    run(
        "h1",
        &format!(
            "{protect} --off && MUSTER exec -p notes -T cache touch /b/x && MUSTER down -p notes"
        ),
    );
    run(
        "h1",
        "MUSTER volume mv /srv/uploads h2 && cd notes && MUSTER up && MUSTER exec -T cache cat /b/x /data/x",
    );
    assert!(run("h1", "MUSTER ps -p notes").contains("h2"));

    run("h2", &format!("{protect} && MUSTER down -p notes && rm -r notes/data"));
    wait_for("its copy is set aside", LONG_TIMEOUT, || {
        run("h1", "MUSTER volume ls").contains("last standby copy for an app that is down")
    });
    run("h1", &format!("MUSTER restart -p gallery && {protect}"));

    cluster.control(&["kill", "h2"]);
    wait_for("the host counts as dead", LONG_TIMEOUT, || {
        sh(cluster, "h1", "MUSTER host forget --yes h2")
            .stderr
            .contains("`muster volume failover h2`")
    });
    // Otherwise, the folder would fail over.
    run("h1", "MUSTER host drain --detach h1");
    for command in
        ["ps -p gallery", "volume failover --dry-run gallery", "host forget --dry-run --force h2"]
    {
        let CommandOutput { stdout, stderr, .. } = sh(cluster, "h1", &format!("MUSTER {command}"));
        assert!(
            format!("{stdout}{stderr}").contains("`muster host activate h1`"),
            "{stdout}{stderr}"
        );
    }
    sh(cluster, "h1", "MUSTER host forget --yes --force h2").assert_exit(0, "after `muster up`");
    run("h1", "MUSTER host activate --detach h1");
    wait_for("the service says what it waits for", SHORT_TIMEOUT, || {
        run("h1", "MUSTER ps -p gallery")
            .contains("turns its standby copy on `h1` into a local copy")
    });
    for command in ["restart", "stop", "start"] {
        sh(cluster, "h1", &format!("MUSTER {command} -p gallery"))
            .assert_exit(1, "has been removed");
    }
    let started = sh(cluster, "h1", "ls -d .uploads.standby-* && cd gallery && MUSTER up");
    assert!(started.code == 0 && !started.stderr.contains("failed"), "{started:?}");
    wait_for("the copy is set aside", SHORT_TIMEOUT, || {
        run("h1", "MUSTER volume ls").contains("standby copy from a lost host")
    });
}

#[test]
fn up_starts_over_after_the_failover_target_is_removed() {
    let app = CACHE.replace("/d/anonymous", "'/srv/uploads:/d', 'own:/own'") + "volumes: {own: }";
    let cluster = &setup(&["busybox:1"], "mkdir uploads && touch uploads/x", &[("gallery", &app)]);
    let run = |line: &str| sh(cluster, "h1", line);
    run("MUSTER volume protect -y --timeout 2m --include /srv/uploads --every 10s").success();
    cluster.control(&["kill", "h1"]);
    wait_for("the copy takes over", LONG_TIMEOUT, || {
        sh(cluster, "h2", "MUSTER volume failover -y gallery").code == 0
    });
    // A drained host gets no standby copy, which would take over again.
    sh(cluster, "h2", "MUSTER host drain --detach h1").success();
    cluster.boot("h1");
    wait_for("the old data is set aside", LONG_TIMEOUT, || run("ls uploads.old-*/x").code == 0);
    cluster.control(&["kill", "h2"]);
    wait_for("the host is removed", LONG_TIMEOUT, || {
        run("MUSTER host forget -y --force h2").code == 0
    });
    run("MUSTER host activate --detach h1 && rm -f uploads && mkdir uploads").success();
    wait_for("the service says what it waits for", SHORT_TIMEOUT, || {
        run("MUSTER ps -p gallery").stdout.contains("was on a host that has been removed")
    });

    run("MUSTER volume recover h2:/srv/uploads").assert_exit(1, "from that folder on `h2`");
    wait_for("the folder is recovered", LONG_TIMEOUT, || {
        let recovered = run("MUSTER volume recover -y /srv/uploads.old-*");
        assert_ne!(recovered.code, 0, "the service is not running: {recovered:?}");
        recovered.stderr.contains("`muster up`")
    });
    run("cd gallery && MUSTER up && MUSTER exec -T cache cat /d/x").success();
}

#[test]
fn copy_that_two_apps_shared_takes_over_for_the_one_that_is_left() {
    let app = CACHE.replace("/d/anonymous", "'/srv/uploads:/d', './data:/data', 'own:/own'")
        + "volumes: {own: }";
    let prepare =
        "mkdir -p uploads gallery/data notes/data && touch uploads/x gallery/data/x notes/data/x";
    let cluster = &setup(&["busybox:1"], prepare, &[("gallery", &app), ("notes", &app)]);
    let run = |host, line: &str| sh(cluster, host, line).success();
    let protect = "MUSTER volume protect -y --timeout 2m --include /srv/uploads";
    run("h1", &format!("MUSTER exec -p notes -T cache touch /own/x && {protect}"));
    run("h1", "MUSTER down -p notes && MUSTER down -v -p gallery");
    cluster.control(&["kill", "h1"]);
    add_project(cluster, "h2", "notes", &app);
    wait_for("the copy is promoted", LONG_TIMEOUT, || {
        sh(cluster, "h2", "cd notes && MUSTER up --detach && MUSTER volume promote -y notes_own")
            .code
            == 0
    });
    wait_for("the app runs with all of its data", LONG_TIMEOUT, || {
        sh(cluster, "h2", "MUSTER exec -p notes -T cache cat /d/x /data/x /own/x").code == 0
    });
    run("h2", "ls gallery/data.old-*/x");
    let plan = run("h2", "MUSTER host forget --force --dry-run h1");
    assert!(!plan.contains("notes_own") && !plan.contains("gallery_own"), "{plan}");
}

#[test]
fn external_volume_survives_down_and_prune_after_a_move() {
    let file = CACHE.replace("/d/anonymous", "'photos:/d'") + "volumes: {photos: {external: true}}";
    let photo = "/var/lib/docker/volumes/photos/_data/x";
    let cluster = &setup(
        &["busybox:1"],
        &format!("docker volume create photos && echo mine >{photo}"),
        &[("cache", &file)],
    );
    sh(cluster, "h1", "MUSTER volume mv photos h2").assert_exit(1, "muster volume include photos");
    sh(cluster, "h1", "MUSTER volume include -y photos && MUSTER volume mv photos h2").success();
    sh(
        cluster,
        "h2",
        &format!("MUSTER down -v -p cache && MUSTER volume prune -y && grep mine {photo}"),
    )
    .success();
}

#[test]
fn app_with_only_a_folder_moves_and_returns() {
    let file = CACHE.replace("/d/anonymous", "'./data:/d'");
    let cluster = &setup(
        &["busybox:1"],
        "mkdir -p cache/data && echo h1 >cache/data/log",
        &[("cache", &file)],
    );
    for host in ["h2", "h1"] {
        sh(cluster, "h1", &format!("cd cache && MUSTER volume mv ./data {host} && MUSTER up"))
            .success();
        cluster.docker_exec(host, "cache", &format!("echo {host} >>/d/log"));
    }
    assert_eq!(sh(cluster, "h1", "xargs <cache/data/log").success().trim(), "h1 h2 h1");
}

#[test]
fn move_of_shared_data_is_cancelled_by_moving_it_back_or_by_down() {
    let text = "services: {db: {image: 'busybox:1', command: sleep 1d, stop_signal: SIGKILL, \
                volumes: ['data:/data', '/srv/photos:/photos']}}\nvolumes: {data: }\n";
    let prepare = "mkdir photos && echo photo >photos/log";
    let cluster = setup(&["busybox:1"], prepare, &[("blog", text), ("shop", text)]);
    let run = |line: &str| sh(&cluster, "h1", line);
    run("MUSTER volume protect -y --off --include /srv/photos").success();
    // A volume cannot leave its host while a container uses it.
    run("docker run -d --name reader -v shop_data:/data busybox:1 sleep 1d").success();
    let n_running = |host: &str| cluster.docker(host, &["ps"]).matches("-db-1").count();
    let begin_move = || {
        wait_for("the move is ordered", LONG_TIMEOUT, || {
            run("MUSTER volume mv --timeout 1s shop_data h2").stderr.contains("still pending")
        });
        wait_for("both apps have stopped", LONG_TIMEOUT, || n_running("h1") == 0);
    };
    begin_move();
    run("MUSTER volume mv shop_data h1").assert_exit(0, "cancelling the move");
    wait_for("both apps run again", LONG_TIMEOUT, || n_running("h1") == 2);

    begin_move();
    let has_order =
        |app: &&str| run(&format!("MUSTER history {app}")).success().contains("volume mv");
    let leader =
        ["blog", "shop"].into_iter().find(has_order).expect("one app has ordered the move");
    run(&format!("MUSTER down -p {leader}")).success();
    wait_for("the other app runs again", LONG_TIMEOUT, || n_running("h1") == 1);
    run(&format!("docker rm -f reader && cd {leader} && MUSTER up")).success();
    assert_eq!(n_running("h2"), 0);
    for host in ["h2", "h1"] {
        // The move is refused until both apps have settled.
        wait_for("the data has moved", LONG_TIMEOUT, || {
            run(&format!("MUSTER volume mv --replace --timeout 60s shop_data {host}")).code == 0
        });
    }
    for app in ["blog", "shop"] {
        assert_eq!(run(&format!("MUSTER exec -p {app} -T db cat /photos/log")).success(), "photo");
    }
}

#[test]
fn app_of_a_lost_host_comes_back_from_its_stored_files_and_a_backup() {
    let file = CACHE.replace("/d/anonymous", "'./data:/data', './app.conf:/app.conf'");
    let prepare = "mkdir -p cache/data && echo photo >cache/data/x && echo conf >cache/app.conf \
                   && cp -r cache album";
    let cluster = &setup(&["busybox:1", RESTIC], prepare, &[("cache", &file), ("album", &file)]);
    back_up(cluster);
    cluster.control(&["kill", "h1"]);
    wait_for("the host is removed", LONG_TIMEOUT, || {
        sh(cluster, "h2", "MUSTER host ls | grep -q dead && MUSTER host forget --yes --force h1")
            .code
            == 0
    });
    wait_for("the service waits", SHORT_TIMEOUT, || {
        sh(cluster, "h2", "MUSTER ps -p cache").stdout.contains("`muster up` starts over")
    });
    sh(cluster, "h2", "MUSTER restart -p cache").assert_exit(1, "`muster restore cache`");
    sh(cluster, "h2", "MUSTER restore -y album").assert_exit(1, "run `muster down`");
    sh(cluster, "h2", "MUSTER down -p album && MUSTER restore album").success();
    // An app that is deployed again first gets its data back too.
    let recover = "MUSTER config -p cache --source -o cache && cd cache && MUSTER up \
                   && MUSTER restore -y --detach cache && MUSTER up --force-recreate --timeout 2m";
    sh(cluster, "h2", recover).success();
    for app in ["album", "cache"] {
        let read = format!("MUSTER exec -p {app} -T cache cat /data/x /app.conf");
        assert_eq!(sh(cluster, "h2", &read).success(), "photo\nconf");
    }
}
