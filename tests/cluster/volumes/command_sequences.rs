//! Sequences of everyday commands that must not lose data or revert to old data.

use std::path::PathBuf;

use crate::support::{Cluster, CommandOutput, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};
use crate::volumes::moves::exec_in_db;

/// A service that takes a while to stop if it finds the file `slow`.
const SHOP: &str = "services:
  db:
    image: busybox:1
    command: [sh, -c, 'trap \"while [ -e /data/slow ]; do sleep 0.2; done; exit\" TERM; sleep 1d & wait']
    stop_grace_period: 5m
    volumes: ['data:/data']
volumes:
  data:
";

/// An app on two hosts. Commands run on `h1`.
struct App<'a> {
    cluster: &'a Cluster,
    folder: PathBuf,
}

impl<'a> App<'a> {
    fn new(cluster: &'a Cluster, name: &str, text: &str) -> Self {
        Self { cluster, folder: cluster.compose(name, text) }
    }

    /// Starts `shop` with a standby copy.
    fn with_standby(cluster: &'a Cluster) -> Self {
        let text = SHOP.replace("  data:\n", "  data:\n    x-standby: {every: 10s}\n");
        let shop = Self::new(cluster, "shop", &text);
        shop.run("up --no-monitor").success();
        shop
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.cluster.muster_in("h1", &self.folder, &line.split(' ').collect::<Vec<_>>())
    }

    #[track_caller]
    fn assert_refused(&self, line: &str, why: &str) {
        let output = self.run(line);
        assert!(output.code != 0 && output.stderr.contains(why), "{line}: {output:?}");
    }

    #[track_caller]
    fn exec(&self, script: &str) -> String {
        exec_in_db(self.cluster, &self.folder, &["sh", "-c", script])
    }

    #[track_caller]
    fn append(&self, word: &str) {
        self.exec(&format!("echo {word} >>/data/log"));
    }

    #[track_caller]
    fn log(&self) -> String {
        self.exec("cat /data/log").replace('\n', " ")
    }

    /// Moves the volume to a host, wherever it is now.
    #[track_caller]
    fn move_to(&self, host: &str) {
        self.run(&format!("volume mv --replace shop_data {host}")).success();
    }

    /// Waits for a row of `volume ls` about a host, and returns its first cell: the name of a local copy, or an app.
    #[track_caller]
    fn await_volume(&self, host: &str, state: &str) -> String {
        let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
        let mut name = None;
        wait_for(&format!("{host} has a volume with `{state}`"), LONG_TIMEOUT, || {
            let list = self.run("volume ls").stdout;
            let found = list.lines().find(|line| {
                line.split_whitespace().any(|it| it == host) && words(line).contains(state)
            });
            name = found.and_then(|line| line.split(' ').next()).map(str::to_owned);
            name.is_some()
        });
        name.expect("it was awaited")
    }

    /// Waits until the standby copy on `h1` has a word in its log.
    #[track_caller]
    fn await_copy(&self, word: &str) {
        let log = "/var/lib/docker/volumes/shop_data.standby/_data/shop_data/log";
        wait_for("the copy is up to date", LONG_TIMEOUT, || {
            self.cluster.exec("h1", &["grep", word, log]).code == 0
        });
        self.await_volume("h2", " old ");
    }

    fn switch_off_h2(&self) {
        self.cluster.control(&["kill", "h2"]);
        wait_for("h2 is dead", LONG_TIMEOUT, || {
            self.run("volume promote --dry-run shop_data").code == 0
        });
    }
}

#[test]
fn moves_and_removals_keep_the_data_of_stopped_and_other_apps() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let shop = App::new(&cluster, "shop", SHOP);
    shop.run("up --no-monitor").success();
    let [first, second] = cluster.host_and_other("db");
    let volumes = |host: &str| cluster.docker(host, &["volume", "ls", "-q"]);
    shop.append("one");

    // The temporary name of a move may be taken.
    cluster.docker(&second, &["volume", "create", "shop_data.incoming"]);
    shop.assert_refused(&format!("volume mv shop_data {second}"), "another volume has it");
    cluster.docker(&second, &["volume", "rm", "shop_data.incoming"]);

    shop.run("stop").success();
    shop.move_to(&second);
    assert_eq!(volumes(&second), "shop_data", "a move needs no container");
    shop.run("start").success();
    shop.append("two");

    // The old container delays the move, which outlives its command and excludes other changes.
    shop.exec("touch /data/slow");
    let back = [MUSTER, "volume", "mv", "--replace", "shop_data", &first];
    cluster.spawn_in("h1", "mover", &shop.folder, &back);
    wait_for("the replica is stopping", SHORT_TIMEOUT, || {
        shop.run("ps").stdout.contains("stopping")
    });
    cluster.control(&["stop", "h1", "mover", "KILL"]);
    for line in ["up", "restart", "scale db=2"] {
        shop.assert_refused(line, "`shop_data` is moving");
    }
    cluster.exec(&second, &["rm", "/var/lib/docker/volumes/shop_data/_data/slow"]).success();
    wait_for("the move is complete", SHORT_TIMEOUT, || cluster.spread(&[&first], "db").len() == 1);
    cluster.await_settled("h1", "shop");
    assert_eq!(shop.log(), "one two");

    let replaced = shop.await_volume(&first, "replaced by another copy; deleted in 6 days");
    shop.run(&format!("volume recover -y {replaced}")).success();
    assert_eq!(shop.log(), "one");
    let newer = shop.await_volume(&first, "replaced by another copy");
    shop.run(&format!("volume promote -y {newer}")).success();
    assert_eq!(shop.log(), "one two");

    // The same data under another project name.
    shop.run("down").success();
    let external = SHOP.replace("  data:\n", "  data: {external: true, name: shop_data}\n");
    let blog = App::new(&cluster, "blog", &external);
    blog.run("up --no-monitor").success();
    shop.run("down -v").assert_exit(0, "`shop_data` is kept");
    blog.run("down -v").success();
    blog.run("up --no-monitor").success();
    assert_eq!(blog.log(), "one two");

    // A move does not retry an update that has failed.
    let wiki = App::new(&cluster, "wiki", SHOP);
    blog.run("down").success();
    wiki.run("up --no-monitor").success();
    App::new(&cluster, "wiki", &SHOP.replace("'trap", "'exit 1; trap"))
        .assert_refused("up", "rolled back");
    cluster.await_settled("h1", "wiki");
    let [_, host] = cluster.host_and_other("db");
    wiki.run(&format!("volume mv wiki_data {host}")).success();
    assert_eq!(cluster.host_of("db"), host);
    wiki.run("restart").success();

    // A container that muster does not know.
    cluster.docker(&host, &["create", "--name", "mine", "-v", "wiki_data:/data", "busybox:1"]);
    wiki.run("down -v").assert_exit(0, "`mine` uses it");
    wait_for("the host has tried", SHORT_TIMEOUT, || {
        cluster.output_of(&host, "agent").contains("is in use")
    });
    cluster.docker(&host, &["rm", "mine"]);
    cluster.restart_agent(&host, "TERM");
    cluster.await_alive("h1", 2);
    // By the time it has handled other apps, it would have deleted the volume.
    let pinned =
        format!("    deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}\nvolumes:");
    let notes = App::new(&cluster, "notes", &SHOP.replace("\nvolumes:", &format!("\n{pinned}")));
    notes.run("up --no-monitor").success();
    notes.run("down -v").success();
    let left = volumes(&host);
    assert!(left.contains("wiki_data") && !left.contains("notes_data"), "{left}");
}

#[test]
fn standby_copy_outlives_restarts_and_the_removal_of_its_source() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let shop = App::with_standby(&cluster);
    // The revision of a move from h1 must not take the volume back to h2 later.
    shop.move_to("h1");
    shop.exec("touch /data/log");
    shop.move_to("h2");
    shop.append("one");
    shop.await_copy("one");
    shop.switch_off_h2();
    shop.assert_refused("host forget --yes h2", "muster volume failover h2");
    shop.run("scale --detach db=0").success();
    shop.run("volume failover -y shop_data").success();
    wait_for("the takeover needs no container", SHORT_TIMEOUT, || {
        cluster.exec("h1", &["grep", "one", "/var/lib/docker/volumes/shop_data/_data/log"]).code
            == 0
    });
    shop.await_volume("h1", "left by a move");
    shop.run("scale db=1").success();
    shop.append("two");
    shop.run("restart db").success();
    shop.run("scale db=1").success();
    cluster.boot("h2");
    shop.await_volume("h2", "left by a failover");
    assert_eq!(shop.log(), "one two");

    shop.move_to("h2");
    shop.append("three");
    shop.await_copy("three");
    shop.run("volume rm -y --host h1 shop_data").success();
    shop.switch_off_h2();
    let forget = shop.run("host forget --yes --force h2");
    forget.assert_exit(0, "fails over to its standby copy");
    assert!(!forget.stderr.contains("empty"), "{forget:?}");
    shop.run("scale db=1").success();
    assert_eq!(shop.log(), "one two three");
}

#[test]
fn copy_that_cannot_take_over_survives_the_removal_of_its_source() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let shop = App::with_standby(&cluster);
    shop.move_to("h2");
    shop.append("one");
    shop.await_copy("one");
    shop.run("volume prune -y").success();
    shop.switch_off_h2();
    shop.run("down --detach").success();
    // Nothing fails over to a drained host.
    shop.run("host drain --detach h1").success();
    shop.run("host forget --yes --force h2").assert_exit(0, "becomes a local copy");
    shop.run("host activate --detach h1").success();
    shop.run("up --no-monitor").assert_exit(0, "from a removed host");
    let copy = shop.await_volume("h1", "standby copy from a lost host");
    shop.await_volume("h1", "shop data h1");
    shop.run(&format!("volume recover -y {copy}")).success();
    assert_eq!(shop.log(), "one");
}

#[test]
fn forced_removal_takes_both_users_of_a_moved_volume_to_its_copy() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let text = SHOP
        .replace("'trap ", "'echo start >>/data/starts; trap ")
        .replace("  data:\n", "  data:\n    name: shared\n    x-standby: {every: 10s}\n");
    let apps = ["blog", "shop"].map(|name| App::new(&cluster, name, &text));
    let blog = &apps[0];
    blog.run("up --no-monitor").success();
    for host in ["h2", "h1"] {
        blog.run(&format!("volume mv --replace shared {host}")).success();
    }
    apps[1].run("up --no-monitor").success();
    // Draining h1 forces the standby copy onto h2. h1 keeps its files from before the move.
    blog.run("volume mv --replace shared h3").success();
    blog.run("host drain --detach h1").success();
    blog.append("one");
    let log = "/var/lib/docker/volumes/shared.standby/_data/shared/log";
    wait_for("h2 has a copy", LONG_TIMEOUT, || {
        cluster.exec("h2", &["grep", "one", log]).code == 0
            && blog.run("volume ls").stdout.contains("h2, ")
    });
    let old_starts =
        || cluster.exec("h1", &["cat", "/var/lib/docker/volumes/shared/_data/starts"]).success();
    let before = old_starts();
    cluster.control(&["kill", "h3"]);
    wait_for("h3 is dead", LONG_TIMEOUT, || blog.run("volume failover --dry-run shared").code == 0);
    blog.run("host activate --detach h1").success();

    blog.run("host forget --yes --force h3").assert_exit(0, "fails over to its standby copy");
    wait_for("both apps run on h2", LONG_TIMEOUT, || cluster.containers("h2", "db").len() == 2);
    assert_eq!(apps.each_ref().map(App::log), ["one", "one"]);
    assert_eq!(old_starts(), before, "a container has started on the old files");
    for app in &apps {
        wait_for("`ps` reports the loss", LONG_TIMEOUT, || {
            app.run("ps --json").stdout.contains("failed over from a removed host, losing the last")
        });
    }
}

#[test]
fn data_of_an_app_that_is_down_fails_over_on_request() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    let text = SHOP.replace("  data:\n", "  data:\n    x-standby: {every: 10s}\n");
    let apps = ["blog", "shop"].map(|name| (name, App::new(&cluster, name, &text)));
    for (name, app) in &apps {
        app.run("up --no-monitor").success();
        app.run(&format!("volume mv --replace {name}_data h3")).success();
        app.append(name);
        let log = format!("/var/lib/docker/volumes/{name}_data.standby/_data/{name}_data/log");
        wait_for("a copy has the write, and is listed", LONG_TIMEOUT, || {
            let has_it = |host: &&str| cluster.exec(host, &["grep", name, &log]).code == 0;
            let list = app.run("volume ls").stdout;
            let is_listed = |line: &str| line.starts_with(name) && line.contains(" old");
            ["h1", "h2"].iter().any(has_it) && list.lines().any(is_listed)
        });
        app.run("down").success();
    }
    let [(_, blog), (_, shop)] = &apps;
    blog.assert_refused("volume failover --dry-run blog", "has no standby copy from a failed host");
    cluster.control(&["kill", "h3"]);

    // The host does not count as dead yet.
    let plan = shop.run("host forget --dry-run --force h3");
    plan.assert_exit(0, "fails over to its standby copy");
    blog.run("volume failover --yes blog").assert_exit(0, "is failing over");
    assert!(!blog.run("volume ls --json").stdout.contains("failing_over"));
    shop.run("host forget --yes --force h3").assert_exit(0, "fails over to its standby copy");
    for (name, app) in &apps {
        app.run("up --no-monitor").success();
        assert_eq!(app.log(), *name);
    }
}

#[test]
fn up_warns_of_old_files_once_the_current_ones_are_given_up() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let shop = App::new(&cluster, "shop", SHOP);
    shop.run("up --no-monitor").success();
    for host in ["h1", "h2"] {
        shop.move_to(host);
    }
    shop.run("down").success();
    cluster.control(&["kill", "h2"]);
    shop.run("host forget --yes --force h2").assert_exit(0, "older or different data");
    shop.run("up --no-monitor").assert_exit(0, "`shop_data` on `h1` may be out of date");
}
