//! `muster git add` with servers over HTTP: one behind the cluster's own ingress, and the real Gitea.

use std::fs;

use serde_json::json;

use super::git_folders::{Repository, app};
use crate::support::{Cluster, LONG_TIMEOUT, fetch, wait_for};

const GITEA: &str = "gitea=1.25.5";
const GITEA_SETTINGS: &str = "I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
RUN_USER = root
[server]
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = private
";

#[test]
fn server_behind_the_ingress_is_trusted_and_webhooks_use_the_floating_address() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let lab = Repository::new(&cluster);
    lab.commit(&[("compose.yaml", &app("", "", ""))]);
    let address = cluster.address("h1");
    let server = format!(
        "services:\n  git:\n    image: busybox:1\n    command: httpd -f -h /srv\n    stop_signal: SIGKILL\n    \
         volumes: ['{}/.git:/srv/lab.git:ro']\n    expose: [80]\n    x-ingress: git.test\n",
        lab.folder.display()
    );
    cluster.up("h1", "git", &server, &[]);
    lab.run("h2", &format!("echo {address} git.test >>/etc/hosts")).success();
    let url = "https://git.test/lab.git";
    wait_for("the site", LONG_TIMEOUT, || {
        lab.run("h2", &format!("git -c http.sslVerify=false ls-remote {url}"))
            .stdout
            .contains("main")
    });
    lab.run("h2", &format!("git ls-remote {url}")).assert_exit(128, "certificate");
    lab.run("h2", &format!("MUSTER git add {url} --every 1h")).success();

    lab.run("h1", &format!("echo {address} git.test >>/etc/hosts")).success();
    let closed = cluster.address("outside");
    lab.run("h2", &format!("sed -i 's/.* git.test/{closed} git.test/' /etc/hosts")).success();
    let commit = Some(lab.commit(&[("compose.yaml", &app("", "", "init: true"))]));
    lab.run("h2", "MUSTER git sync lab").assert_exit(1, "can reach its port");
    wait_for("h1 takes over", LONG_TIMEOUT, || lab.status("lab").running_commit == commit);

    let create = lab.run("h2", &format!("MUSTER git webhook create {url}"));
    create.assert_exit(0, "muster network address add");
    let floating = format!("{}.200", address.rsplit_once('.').expect("it is IPv4").0);
    lab.run("h1", &format!("MUSTER network address add {floating}")).success();
    let secret = create.stdout.split_whitespace().last().expect("it prints the secret");
    let hooks: serde_json::Value = lab.run("h1", "MUSTER git webhook ls --json").json();
    let endpoint = hooks[0]["endpoint"].as_str().expect("it has an address");
    assert!(endpoint.contains(&floating), "{endpoint}");
    let push = format!("curl -sf -m 2 -d '' -H 'x-gitlab-token: {secret}' {endpoint}");
    let await_push = || {
        wait_for("the push", LONG_TIMEOUT, || lab.run("outside", &push).stdout.contains("polling"));
    };
    await_push();
    let all: serde_json::Value = lab.run("h1", "MUSTER network address ls --json").json();
    cluster.control(&["kill", all[0]["holder"].as_str().expect("a host holds it")]);
    await_push();
}

#[test]
fn gitea_reports_pushes_as_json_and_as_a_form() {
    let Some(gitea) = fetch(GITEA) else { return };
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let (lab, home) = (Repository::new(&cluster), cluster.folder("gitea"));
    fs::write(home.join("app.ini"), GITEA_SETTINGS).expect("the folder is ours");
    let gitea = format!("USER=root HOME=$PWD {gitea} -w $PWD -c $PWD/app.ini");
    let user =
        "admin user create --admin --username anna --password secret12 --email a@example.org";
    let script =
        format!("{gitea} migrate && {gitea} {user} --must-change-password=false && {gitea} web");
    cluster.spawn_in("outside", "gitea", &home, &["sh", "-c", &script]);
    let server = format!("{}:3000", cluster.address("outside"));
    let call = |path: &str, options: &str| {
        let curl = "curl -sf -u anna:secret12 -H content-type:application/json";
        lab.run("outside", &format!("{curl} http://{server}/api/v1/{path} {options}"))
    };
    wait_for("Gitea", LONG_TIMEOUT, || call("user", "").code == 0);
    call("user/repos", &format!("-d '{}'", json!({"name": "lab", "private": true}))).success();
    let push = |text: &str| {
        let commit = lab.commit(&[("compose.yaml", &app("", "", &format!("hostname: {text}")))]);
        lab.run("outside", &format!("git push -q http://anna:secret12@{server}/anna/lab main"))
            .success();
        Some(commit)
    };
    push("first");
    let url = format!("http://{server}/anna/lab.git");
    let follow = format!("MUSTER git add {url} --every 1h --username anna --token-stdin");
    lab.run("h1", &format!("echo wrong | {follow}")).assert_exit(1, "the token has not expired");
    lab.run("h1", &format!("echo secret12 | {follow}")).success();
    let new: serde_json::Value =
        lab.run("h1", &format!("MUSTER git webhook create {url} --json")).json();
    wait_for("the port", LONG_TIMEOUT, || {
        lab.run("outside", &format!("curl -s {}", new["endpoint"])).code == 0
    });
    for kind in ["json", "form"] {
        let config = json!({"url": new["endpoint"], "secret": new["secret"], "content_type": kind});
        let hook = json!({"type": "gitea", "active": true, "events": ["push"], "config": config});
        let hook: serde_json::Value = call("repos/anna/lab/hooks", &format!("-d '{hook}'")).json();
        let commit = push(kind);
        wait_for(kind, LONG_TIMEOUT, || lab.status("lab").running_commit == commit);
        call(&format!("repos/anna/lab/hooks/{}", hook["id"]), "-X DELETE").success();
    }
}
