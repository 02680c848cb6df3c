//! Backup and restore: files and prompts with a fake agent, then whole clusters of real agents that are lost and
//! restored.

use std::fs::File;
use std::io::Write;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use age::secrecy::SecretString;
use muster::api::client::Client;
use muster::api::{Liveness, Node};
use muster::model::AppName;

use crate::access::operators::{Host, assert_ok};
use crate::exec::interactive::Terminal;
use crate::harness::{Cluster, isolated, wait_until};

const VARIABLE: &str = "MUSTER_BACKUP_PASSPHRASE";
const PASSPHRASE: &str = "correct horse battery";
/// The app's secret as stored in revisions.
const SECRET: &str = "dmVyeSBzZWNyZXQ=";

const SHOP: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {replicas: 2}
    secrets: [key]
  db:
    image: nginx:1.27
    volumes: [data:/data]
secrets:
  key: {file: ./key}
volumes:
  data: {}
";

/// A cluster that runs the app. Its commands get the passphrase from the environment.
fn shop() -> Cluster {
    let mut cluster = Cluster::new(SHOP);
    cluster.sandbox.write("key", "very secret");
    cluster.succeeds("up");
    cluster.sandbox.set(VARIABLE, PASSPHRASE);
    cluster
}

fn path(cluster: &Cluster, file: &str) -> std::path::PathBuf {
    cluster.sandbox.project().join(file)
}

#[test]
fn backup_file_is_private_and_not_overwritten_by_default() {
    let cluster = shop();
    let ended = cluster.succeeds("cluster backup save.age");
    let message = "saved cluster `fake`: 1 app, 0 hosts, 0 people;";
    assert!(ended.stderr.starts_with(message), "{}", ended.stderr);
    let save = path(&cluster, "save.age");
    assert_eq!(std::fs::metadata(&save).unwrap().permissions().mode() & 0o777, 0o600);
    let before = std::fs::read(&save).unwrap();
    assert!(!before.windows(SECRET.len()).any(|part| part == SECRET.as_bytes()));

    cluster.refuses("cluster backup save.age", "`save.age` already exists");
    cluster.refuses("cluster backup .", "`.` is a folder");
    cluster.refuses("cluster backup no/such.age", "cannot write `no/such.age`");
    assert_eq!(std::fs::read(&save).unwrap(), before);
    cluster.succeeds("cluster backup save.age --force");
    assert_ne!(std::fs::read(&save).unwrap(), before);
    let left = std::fs::read_dir(cluster.sandbox.project()).unwrap();
    assert_eq!(left.count(), 3, "the file, the key and the backup");

    // To standard output, as over `ssh`.
    let output = File::create(path(&cluster, "sent.age")).unwrap();
    let child = cluster.sandbox.command("cluster backup -").stdout(output).spawn().unwrap();
    assert_ok(&cluster.sandbox.end_of(child));
    let text = decrypt(&path(&cluster, "sent.age"));
    assert_eq!(text["cluster"], "fake");
    assert!(text["revisions"].to_string().contains(SECRET));
}

/// Decrypts a backup without muster's own code.
fn decrypt(file: &Path) -> serde_json::Value {
    let mut identity = age::scrypt::Identity::new(SecretString::from(PASSPHRASE));
    // age calibrates its default limit against CPU speed, so it is too low under load.
    identity.set_max_work_factor(18);
    let text = age::decrypt(&identity, &std::fs::read(file).unwrap()).unwrap();
    serde_json::from_slice(&text).unwrap()
}

fn encrypt(text: &str) -> Vec<u8> {
    let mut recipient = age::scrypt::Recipient::new(SecretString::from(PASSPHRASE));
    recipient.set_work_factor(2);
    age::encrypt(&recipient, text.as_bytes()).unwrap()
}

#[test]
fn invalid_restore_fails_clearly_and_changes_nothing() {
    let mut cluster = shop();
    cluster.succeeds("cluster backup save.age");
    cluster.refuses("cluster restore save.age --yes", "already belongs to cluster `fake`");
    cluster.agent.state().in_cluster = false;
    let whole = std::fs::read(path(&cluster, "save.age")).unwrap();
    let mut flipped = whole.clone();
    *flipped.last_mut().unwrap() ^= 1;
    let newer = r#"{"format": 99, "muster": "9.9.0", "rows": "other"}"#;
    let files: [(&str, Vec<u8>, &str); 7] = [
        ("cut.age", whole[..whole.len() - 100].to_vec(), "`cut.age` is damaged or incomplete"),
        ("head.age", whole[..60].to_vec(), "`head.age` is damaged or incomplete"),
        ("flipped.age", flipped, "`flipped.age` is damaged or incomplete"),
        ("empty.age", Vec::new(), "`empty.age` is not a muster backup"),
        ("text.age", b"services: {}\n".to_vec(), "`text.age` is not a muster backup"),
        ("newer.age", encrypt(newer), "it was created by muster 9.9.0, which is newer"),
        ("other.age", encrypt("[1]"), "`other.age` cannot be used: it does not contain a cluster"),
    ];
    for (name, bytes, message) in files {
        std::fs::write(path(&cluster, name), bytes).unwrap();
        cluster.refuses(&format!("cluster restore {name} --yes"), message);
    }
    let output = cluster.run("cluster restore none.age --yes");
    assert!(output.stderr.contains("cannot read `none.age`"), "{}", output.stderr);
    cluster.refuses("cluster restore save.age", "cannot ask for confirmation");
    cluster.sandbox.set(VARIABLE, "");
    cluster.refuses("cluster restore save.age --yes", "cannot ask for a passphrase");
    cluster.sandbox.write("pass", "wrong\n");
    let output = cluster.run("cluster restore save.age --yes --passphrase-file pass");
    let message = "error: wrong passphrase for `save.age`\n";
    assert_eq!((output.code, output.stderr.as_str()), (1, message));
    assert!(cluster.agent.state().restored.is_none());

    cluster.sandbox.write("pass", &format!("{PASSPHRASE}\nnot this\n"));
    cluster.succeeds("cluster restore save.age --yes --passphrase-file pass --label disk=ssd");
    let restored = cluster.agent.state().restored.take().unwrap();
    assert_eq!(restored.labels["disk"], "ssd");
    assert_eq!(restored.backup.revisions.len(), 1);
}

#[test]
fn passphrase_is_typed_twice_and_never_shown() {
    let mut cluster = shop();
    cluster.sandbox.set(VARIABLE, "");
    let run_in_terminal = |line: &str, answers: &[(&str, &str)], code: u8| {
        // Otherwise the output of the previous terminal would match.
        let _ = std::fs::remove_file(path(&cluster, "shown"));
        let mut terminal = Terminal::run(&cluster, line);
        for (question, answer) in answers {
            terminal.await_screen(question);
            terminal.stdin.write_all(format!("{answer}\n").as_bytes()).unwrap();
        }
        terminal.await_screen(&format!("code {code}"));
        let shown = terminal.screen();
        assert!(!shown.contains("horse"), "{shown}");
        terminal.expect_exit(code);
        shown
    };
    let (first, again) = ("passphrase: ", "repeat the passphrase: ");
    let save = "MUSTER cluster backup save.age";
    let shown = run_in_terminal(save, &[(first, PASSPHRASE), (again, "a horse")], 1);
    assert!(shown.contains("the passphrases do not match"), "{shown}");
    assert!(!path(&cluster, "save.age").exists());
    run_in_terminal(save, &[(first, PASSPHRASE), (again, PASSPHRASE)], 0);
    cluster.agent.state().in_cluster = false;
    let restore = "MUSTER cluster restore save.age";
    let prompt = "continue? [y/N] ";
    let shown = run_in_terminal(restore, &[(first, PASSPHRASE), (prompt, "")], 1);
    assert!(shown.contains("apps       shop"), "{shown}");
    assert!(cluster.agent.state().restored.is_none());
    run_in_terminal(restore, &[(first, PASSPHRASE), (prompt, "y")], 0);
    assert!(cluster.agent.state().restored.is_some());
}

#[test]
fn removed_app_is_restored_into_a_live_cluster() {
    let cluster = shop();
    cluster.succeeds("cluster backup save.age");
    cluster.succeeds("down");
    cluster.refuses("cluster restore save.age --yes --app blog", "has no app `blog`");
    let output = cluster.run("cluster restore save.age --yes --app shop");
    output.assert_exit(0, "app `shop` is up after");
    let submitted = cluster.agent.state().submitted.last().unwrap().clone();
    assert_eq!(submitted.command, "cluster restore of revision 1");
    assert!(submitted.revision.deployments.contains_key(&"web".into()));
}

/// A host whose commands get the passphrase from the environment.
fn host(port: u16) -> Host {
    let mut host = Host::at(port);
    host.sandbox.set(VARIABLE, PASSPHRASE);
    host.sandbox.write("compose.yaml", SHOP);
    host.sandbox.write("key", "very secret");
    host
}

/// Queries the agent of a host directly, because the output of commands has placeholders for ids.
fn query<T>(host: &Host, call: impl AsyncFnOnce(Client) -> T) -> T {
    host.runtime.block_on(call(Client::new(host.sandbox.socket())))
}

/// Returns the number of ready replicas of a service.
fn n_ready(host: &Host, service: &str) -> u32 {
    let app = query(host, async |client| client.app(&AppName::from("shop")).await);
    let services = app.map(|app| app.services).unwrap_or_default();
    services.iter().find(|one| one.service.as_str() == service).map_or(0, |one| one.ready)
}

/// Returns why replicas of the database are not ready.
fn db_wait_reason(host: &Host) -> String {
    let app = query(host, async |client| client.app(&AppName::from("shop")).await).unwrap();
    let all = app.replicas.into_iter().filter(|replica| replica.replica.service.as_str() == "db");
    all.filter_map(|replica| replica.reason).collect()
}

/// Returns the id and the content of the app's revision, or `None` if the host does not know the app.
fn revision(host: &Host) -> Option<(String, String)> {
    let revision =
        query(host, async |client| client.revision(&AppName::from("shop")).await).ok()?;
    Some((revision.id().to_string(), serde_json::to_string(&revision).unwrap()))
}

fn fingerprint(host: &Host) -> String {
    query(host, async |client| client.authority().await).unwrap().fingerprint
}

fn nodes(host: &Host) -> Vec<Node> {
    query(host, async |client| client.nodes().await).unwrap_or_default()
}

/// Returns the names of live hosts.
fn live_hosts(host: &Host) -> Vec<String> {
    let alive = nodes(host).into_iter().filter(|node| node.liveness == Liveness::Alive);
    let mut names: Vec<String> = alive.map(|node| node.name).collect();
    names.sort();
    names
}

fn copy_backup(from: &Host, to: &Host) {
    let file = |host: &Host| host.sandbox.project().join("save.age");
    std::fs::copy(file(from), file(to)).unwrap();
}

fn lose(host: &Host, port: u16) {
    host.stop();
    wait_until("a free port", || UdpSocket::bind(("127.0.0.1", port)).is_ok());
}

#[test]
fn lost_cluster_is_restored_and_people_keep_access() {
    isolated(|| {
        let lost = host(7400);
        lost.succeeds("cluster init --name one --label disk=ssd");
        lost.succeeds("up --no-monitor");
        lost.succeeds("configs create shared key");
        let laptop = lost.invite("anna");
        laptop.refuses("--context lab cluster backup x.age", "only available on the host itself");
        lost.run("cluster backup save.age").assert_exit(0, "`shop_data` of app `shop`, on `one`");
        let (before, authority) = (revision(&lost).unwrap(), fingerprint(&lost));
        lose(&lost, 7400);

        // A different machine with the same address and name.
        let new = host(7400);
        copy_backup(&lost, &new);
        let output = new.run("cluster restore save.age --yes --name one");
        output.assert_exit(0, "hosts      one (127.0.0.1:7400)");
        assert!(output.stderr.contains("people     anna"), "{}", output.stderr);
        assert_eq!(revision(&new).as_ref(), Some(&before));
        assert!(before.1.contains(SECRET));
        assert_eq!(fingerprint(&new), authority);
        assert_eq!(new.run("configs show shared").stdout, "very secret");
        assert_eq!(laptop.run("--context lab ls -q").stdout, "shop\n");
        wait_until("the web service", || n_ready(&new, "web") == 2);
        // The database's data may come back with the old host, so the database must not start with an empty volume.
        let reason = "`shop_data` is on `one`, which is not responding";
        wait_until(reason, || db_wait_reason(&new).contains(reason));
        assert_eq!(n_ready(&new, "db"), 0);
        let nodes = nodes(&new);
        assert_eq!(nodes.len(), 2);
        assert!(nodes.iter().all(|node| node.labels["disk"] == "ssd"), "{nodes:?}");
        let old = nodes.iter().find(|node| !node.this).unwrap();
        new.succeeds(&format!("host forget --yes {} --force", old.id));
        wait_until("the database", || n_ready(&new, "db") == 1);
        // The restored cluster survives a restart and admits new hosts.
        new.stop();
        new.start();
        assert_eq!(laptop.run("--context lab ls -q").stdout, "shop\n");
        let second = host(7401);
        second.join(&new, "--name two");
        wait_until("the app on the other host", || revision(&second).as_ref() == Some(&before));
    });
}

#[test]
fn live_cluster_is_not_restored_twice_and_old_host_rejoins() {
    isolated(|| {
        let (old, new) = (host(7400), host(7401));
        old.succeeds("cluster init --name old");
        old.succeeds("up --no-monitor");
        old.succeeds("cluster backup save.age");
        let laptop = old.invite("anna");
        copy_backup(&old, &new);
        let restore = "cluster restore save.age --yes --name new";
        new.refuses(restore, "is still running: host `old` responds at 127.0.0.1:7400");
        new.refuses("host ls", "does not belong to a cluster");
        lose(&old, 7400);
        new.refuses(&format!("{restore} --without nas"), "the backup has no host `nas`");
        new.succeeds(restore);
        wait_until("the web service", || n_ready(&new, "web") == 2);
        laptop.exits("--context lab ls -q", 3);
        laptop.succeeds("context move lab 127.0.0.1:7401");
        assert_eq!(laptop.run("--context lab ls -q").stdout, "shop\n");

        old.start();
        let both = ["new".to_owned(), "old".to_owned()];
        wait_until("one cluster of both", || live_hosts(&old) == both && live_hosts(&new) == both);
        wait_until("the database with its data", || n_ready(&new, "db") == 1);
        assert_eq!(revision(&old), revision(&new));
    });
}

#[test]
fn excluded_host_learns_of_its_removal_on_return() {
    isolated(|| {
        let (old, new) = (host(7400), host(7401));
        old.succeeds("cluster init --name old");
        old.succeeds("up --no-monitor");
        old.succeeds("cluster backup save.age");
        copy_backup(&old, &new);
        lose(&old, 7400);
        new.succeeds("cluster restore save.age --yes --name new --without old");
        wait_until("a database that begins empty", || n_ready(&new, "db") == 1);
        old.start();
        let expected = "this host was removed from cluster";
        wait_until(expected, || old.run("host ls").stderr.contains(expected));
        assert_eq!(live_hosts(&new), ["new"]);
    });
}

#[test]
fn crash_leftovers_do_not_leak_into_the_next_cluster() {
    isolated(|| {
        let host = host(7400);
        host.succeeds("cluster init --name one");
        host.succeeds("up --no-monitor");
        host.stop();
        // The identity is written last. Without it, the host is not a member.
        let data = host.sandbox.project().join("../data");
        std::fs::remove_file(data.join("identity.json")).unwrap();
        host.start();
        host.refuses("ls", "does not belong to a cluster");
        host.succeeds("cluster init --name one");
        assert_eq!(host.run("ls -q").stdout, "");
        assert!(data.join("state.old").is_dir(), "it may be the only copy");
    });
}

#[test]
fn removed_host_can_rejoin() {
    isolated(|| {
        let (one, two) = (host(7400), host(7401));
        one.succeeds("cluster init --name one");
        two.join(&one, "--name two");
        wait_until("both", || live_hosts(&one).len() == 2);
        one.succeeds("host forget --yes two --force");
        wait_until("that it is told", || two.run("host ls").stderr.contains("was removed"));
        two.join(&one, "--name two");
        wait_until("both again", || live_hosts(&one).len() == 2 && live_hosts(&two).len() == 2);
    });
}

#[test]
fn host_leaves_its_own_cluster_and_joins_another() {
    isolated(|| {
        let (one, two) = (host(7400), host(7401));
        one.succeeds("cluster init --name one");
        two.succeeds("cluster init --name two");
        two.succeeds("up --no-monitor");
        let token = one.token("access token create");
        let join = format!("cluster join {token} --name two");
        two.refuses(&join, "to join another cluster, run `muster cluster leave` first");
        two.refuses("cluster leave", "app `shop` is still running on this host");
        two.run("cluster leave --force").assert_exit(0, "removed the containers of app `shop`");
        assert!(two.engine.with(|engine| engine.containers().unwrap()).is_empty());
        two.succeeds(&join);
        wait_until("one cluster", || live_hosts(&one).len() == 2 && live_hosts(&two).len() == 2);
        assert_eq!(two.run("ls -q").stdout, "");
        two.refuses("cluster leave", "run `muster host forget two` on another host");
    });
}
