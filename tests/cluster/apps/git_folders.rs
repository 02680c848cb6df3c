//! Relative paths of apps from Git on real hosts.

use std::fs;
use std::path::PathBuf;

use crate::support::{Cluster, CommandOutput, LONG_TIMEOUT, released, wait_for};
use muster::api::{GitState, GitView};

/// A repository in a folder that all hosts see.
pub(super) struct Repository<'c> {
    cluster: &'c Cluster,
    pub(super) folder: PathBuf,
}

impl<'c> Repository<'c> {
    pub(super) fn new(cluster: &'c Cluster) -> Self {
        let repository = Self { cluster, folder: cluster.folder("lab") };
        repository.run("h1", "git init -q -b main").success();
        repository
    }

    pub(super) fn run(&self, host: &str, line: &str) -> CommandOutput {
        self.cluster.shell(host, &self.folder, line)
    }

    pub(super) fn commit(&self, files: &[(&str, &str)]) -> String {
        for (name, text) in files {
            let path = self.folder.join(name);
            fs::create_dir_all(path.parent().expect("it is in a folder")).expect("it is ours");
            fs::write(path, text).expect("the folder is ours");
        }
        let line = "git add -A && git -c user.name=T -c user.email=t@example.org commit -qm Change && \
                    git update-server-info && git rev-parse HEAD";
        self.run("h1", line).success()
    }

    #[track_caller]
    fn exec(&self, app: &str, script: &str) -> String {
        self.run("h2", &format!("MUSTER exec -T -p {app} app sh -c '{script}'")).success()
    }

    pub(super) fn status(&self, app: &str) -> GitView {
        self.run("h1", &format!("MUSTER git status {app} --json")).json()
    }
}

/// Returns a Compose file. An empty `host` means any.
pub(super) fn app(mounts: &str, host: &str, more: &str) -> String {
    let constraint =
        if host.is_empty() { String::new() } else { format!("node.hostname == {host}") };
    format!(
        "services:\n  app:\n    image: busybox:1\n    command: sleep 1d\n    stop_signal: SIGKILL\n    \
         volumes: [{mounts}]\n    deploy: {{update_config: {{monitor: 100ms}}, placement: {{constraints: \
         [{constraint}]}}}}\n    {more}\n"
    )
}

#[test]
fn apps_share_relative_paths_which_outlive_checkouts_and_apps() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let lab = Repository::new(&cluster);
    lab.commit(&[
        ("media/.gitkeep", ""),
        ("apps/db/compose.yaml", &app("../../../files/db:/data", "h1", "")),
        ("apps/downloads/compose.yaml", &app("../../media:/media", "h2", "")),
        ("apps/player/compose.yaml", &app("../../media:/media:ro", "", "")),
        ("apps/store/compose.yaml", &app("./store:/store, ./new:/new", "", "user: '1000:1000'")),
        ("apps/store/store/.gitkeep", ""),
    ]);
    lab.run("h1", "MUSTER git add $PWD --all --path apps --every 5s").success();
    lab.exec("store", "touch /store/.gitkeep /store/x /new/x");
    lab.exec("downloads", "echo film >/media/file");
    assert_eq!(lab.exec("player", "cat /media/file"), "film");
    lab.run("h1", "MUSTER git add $PWD --path apps/player -p guest --confined").success();
    assert_eq!(lab.exec("guest", "ls /media"), "", "a confined source shares nothing");
    lab.exec("db", "echo rows >/data/file");

    cluster.control(&["stop", "h1", "agent", "TERM"]);
    wait_for("h2 polls", LONG_TIMEOUT, || {
        lab.run("h2", "MUSTER git status db").stdout.contains("by h2")
    });
    cluster.start_agent("h1");
    cluster.await_alive("h2", 2);
    lab.commit(&[("apps/db/compose.yaml", &app("../../../files/db:/data", "h1", "init: true"))]);
    lab.run("h2", "MUSTER git sync db").success();
    assert_eq!(lab.exec("db", "cat /data/file"), "rows");

    for name in ["downloads", "player"] {
        lab.run("h2", &format!("MUSTER down -v -p {name}")).success();
    }
    lab.run("h2", "MUSTER volume prune --yes && MUSTER git sync player").success();
    assert_eq!(lab.exec("player", "cat /media/file"), "film");
}

#[test]
fn commit_that_does_not_reach_a_volume_is_not_synced() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let lab = Repository::new(&cluster);
    let file = |mount| app(mount, "", "");
    lab.commit(&[("web/compose.yaml", &file("./config:/config")), ("web/config/site.conf", "v1")]);
    lab.run("h1", "MUSTER git add $PWD --all").success();
    let sync = || lab.run("h1", "MUSTER git sync web");
    lab.commit(&[("web/config/site.conf", "v2")]);
    sync().assert_exit(1, "add `:ro`");
    let commit = lab.commit(&[("README", "")]);
    sync().assert_exit(1, "without the changes to `web/config`");
    assert_eq!(lab.status("web").state, GitState::Failed);
    lab.run("h1", &format!("MUSTER git approve web {commit}")).success();
    sync().success();

    let commit = lab.commit(&[("web/compose.yaml", &file("./config:/config:ro"))]);
    sync().assert_exit(1, "muster git approve web");
    lab.run("h1", &format!("MUSTER git approve web {commit}")).success();
    lab.commit(&[("web/config/site.conf", "v3")]);
    sync().success();
    assert_eq!(lab.exec("web", "cat /config/site.conf"), "v3");
}

#[test]
fn upgrade_from_3e3677f_keeps_the_data_of_relative_paths() {
    let (cluster, old) = (Cluster::with_images(2, &["busybox:1"]), released("3e3677f"));
    let lab = Repository::new(&cluster);
    let mounts = "./config:/config, ../media:/media, ../../files/db:/data";
    lab.commit(&[("db/compose.yaml", &app(mounts, "h2", "")), ("db/config/site.conf", "v1")]);
    cluster.control(&["stop", "h1", "agent", "TERM"]);
    cluster.start_binary("h1", &old, &[]);
    cluster.await_alive("h1", 2);
    lab.run("h1", &format!("{old} deploy git $PWD --path db")).success();
    lab.exec("db", "echo rows | tee /config/file /media/file /data/file");
    for host in ["h1", "h2"] {
        cluster.restart_agent(host, "TERM");
    }
    cluster.await_alive("h1", 2);
    lab.commit(&[
        ("db/compose.yaml", &app(mounts, "h2", "init: true")),
        ("db/config/site.conf", "v2"),
        ("player/compose.yaml", &app("../media:/media", "", "")),
    ]);
    lab.run("h1", "MUSTER git sync db").assert_exit(1, "without the changes to `db/config`");
    assert_eq!(lab.exec("db", "cat /config/file /media/file /data/file"), "rows\nrows\nrows");
    lab.run("h1", "MUSTER git add $PWD --path player").success();
    assert_eq!(lab.exec("player", "cat /media/file"), "rows");
}
