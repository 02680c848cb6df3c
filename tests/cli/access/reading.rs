//! Members read what the current revision grants: a real agent with a fake engine.

use data_encoding::BASE64;
use muster::docker::fake::{Behaviour, FakeImage};
use serde_json::{Value, json};

use super::operators::{Host, assert_ok};
use crate::browser::{link, request_json, sign_in};
use crate::git_deploys::{Repository, web};
use crate::harness::{Sandbox, isolated, wait_until};
use crate::secret_variables::{await_password, created, invite};

/// Uses every kind of value of the cluster.
const GRANTED: &str = "environment: {PASSWORD: '${SMTP}'}
    secrets: [tls_key]
    configs: [site, mail]
secrets: {tls_key: {external: true}}
configs: {site: {external: true}, mail: {content: '${SMTP}'}}";
const VALUES: [&str; 3] = ["hidden-variable", "hidden-secret", "hidden-config"];

/// Deploys `shop` with the values of the cluster, and returns the session of its deployer `anna`.
fn deploy_granted(host: &Host) -> String {
    let commands =
        ["secret create --variable SMTP", "secret create tls_key", "configs create site"];
    for (command, value) in commands.into_iter().zip(VALUES) {
        assert_ok(&host.run_with_input(command, value));
    }
    host.write("compose.yaml", &web("nginx:1.27", GRANTED));
    host.succeeds("up");
    host.succeeds("access grant shop anna deployer");
    host.succeeds("dashboard enable");
    sign_in(&link(host, "anna"))
}

/// Returns the ids in the history, newest first. The harness would mask them.
fn ids(machine: &Sandbox) -> Vec<String> {
    let output = machine.command("history --json").output().unwrap();
    let history: Vec<Value> = serde_json::from_slice(&output.stdout).unwrap();
    history.iter().map(|it| it["revision"].as_str().unwrap().to_owned()).collect()
}

fn n_values(response: &Value) -> usize {
    let text = response.to_string();
    let is_in =
        |value: &&str| text.contains(value) || text.contains(&BASE64.encode(value.as_bytes()));
    VALUES.into_iter().filter(is_in).count()
}

#[test]
fn member_reads_no_value_of_the_cluster_that_the_app_no_longer_has() {
    isolated(|| {
        let host = Host::initialized();
        let anna = deploy_granted(&host);
        let get = |path: &str| request_json(&anna, &format!("apps/shop/{path}"), None);
        for revoke in ["up", "down"] {
            host.write("compose.yaml", &web("nginx:1.27", GRANTED));
            host.succeeds("up");
            assert_eq!(n_values(&get("revisions/1")), 3);
            // Until then, there is nothing to compare.
            assert_eq!(get("history").to_string().contains("(content "), revoke == "down");
            host.write("compose.yaml", &web("nginx:1.27", ""));
            host.succeeds(revoke);
            let ids = ids(&host);
            for path in [
                "",
                "revision",
                "revisions/1",
                "revisions/2",
                "revisions/previous",
                "history",
                "diff/1/2",
                "sources/1",
                "sources/current",
                "settings",
            ] {
                let response =
                    request_json(&anna, format!("apps/shop/{path}").trim_end_matches('/'), None);
                let text = response.to_string();
                assert!(response.get("kind").is_none() && !response.is_null(), "{path}: {text}");
                assert!(n_values(&response) == 0 && !text.contains("(content "), "{path}: {text}");
                assert!(ids.iter().all(|id| !text.contains(&id[..12])), "{path}: {text}");
            }
            // A real id confirms a guess of all that came before.
            for path in ["revisions/ID", "sources/ID", "diff/1/ID"] {
                assert_eq!(get(&path.replace("ID", &ids[0][..8]))["kind"], "not_found", "{path}");
            }
            let post =
                |path: &str, body| request_json(&anna, &format!("apps/shop/{path}"), Some(body));
            let rollback =
                |to: &str| post("preview", json!({"action": "rollback", "revision": to}));
            assert_eq!(rollback(&ids[0])["kind"], "not_found");
            assert!(rollback("1").to_string().contains("members may not use"), "{}", rollback("1"));
            let removal = post("apply", json!({"action": "remove", "expected": ids[0]}));
            assert_eq!(removal["kind"], "conflict", "{removal}");
        }
    });
}

#[test]
fn member_scales_and_rolls_back_within_the_grant() {
    isolated(|| {
        let host = Host::initialized();
        deploy_granted(&host);
        assert_ok(&host.run_with_input("secret rotate --variable SMTP", "rotated"));
        await_password(&host, "shop", "rotated");
        let anna = invite(&host, "anna --role member", &web("nginx:1.27", GRANTED));
        anna.succeeds(&format!("rollback {}", &ids(&anna)[1][..12]));
        await_password(&host, "shop", VALUES[0]);
        for command in ["scale web=2", "restart", "scale web=1"] {
            anna.succeeds(command);
        }
        await_password(&host, "shop", VALUES[0]);
        assert!(created(&host, "shop").unwrap().files.iter().all(|file| !file.content.is_empty()));
        anna.succeeds("down");
    });
}

#[test]
fn diffs_and_logs_do_not_confirm_the_guess_of_a_member() {
    isolated(|| {
        let host = Host::initialized();
        let output = (format!("{} {} wrong-guess\n", VALUES[0], VALUES[1]), String::new());
        let image = FakeImage::new(Behaviour { output, ..Behaviour::default() });
        host.engine.with(|engine| engine.add_image("nginx:1.27", image));
        deploy_granted(&host);
        let anna = invite(&host, "anna --role member", "");
        assert!(anna.succeeds("logs -p shop").stdout.contains("| (secret) (secret) wrong-guess"));
        host.succeeds("down");
        let saved = anna.succeeds("logs -p shop --previous").stdout;
        assert!(saved.contains("| (secret) (secret) wrong-guess"), "{saved}");

        anna.write(
            "compose.yaml",
            &web("nginx:1.27", "secrets: [tls_key]\nsecrets: {tls_key: {file: key}}"),
        );
        let diffs = [("wrong-guess", 3), (VALUES[1], 4)].map(|(guess, sequence)| {
            anna.write("key", guess);
            anna.succeeds("up");
            anna.json(&format!("diff 1 {sequence} --json"))
        });
        assert_eq!(diffs[0], diffs[1]);
        wait_until("the old container is gone", || created(&host, "shop").is_some());
        let logs = anna.succeeds("logs").stdout;
        assert!(
            logs.contains(&format!("| {} (secret) (secret)", VALUES[0])),
            "only her own: {logs}"
        );
    });
}

#[test]
fn drift_shows_a_viewer_no_values() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("compose.yaml", &web("nginx:1.27", "environment: {KEY: private1}"));
        host.succeeds(&format!("git add {} -p shop", repository.path()));
        host.write("compose.yaml", &web("nginx:1.27", "environment: {KEY: private2}"));
        host.succeeds("up");
        let status = |machine: &Sandbox| machine.succeeds("git status shop --json").stdout;
        assert!(status(&host).contains("web: environment.KEY private1 -> private2"));
        let seen = status(&invite(&host, "ben --role viewer", ""));
        assert!(
            seen.contains("web: environment.KEY changed") && !seen.contains("private"),
            "{seen}"
        );
    });
}

#[test]
fn member_gets_no_shell_variable_of_a_line_that_is_left_out() {
    isolated(|| {
        let host = Host::initialized();
        let settings = "environment: {PASSWORD: '${OWN}-${DIRECT}'} # not $SHELL_TOKEN";
        host.write("compose.yaml", &web("nginx:1.27", settings));
        host.write(".env", "OWN=${INDIRECT}\nOTHER_APP_TOKEN=${SHELL_TOKEN}/${DIRECT}\n");
        let shell = [("SHELL_TOKEN", "private"), ("DIRECT", "two"), ("INDIRECT", "one")];
        assert!(host.command("up").envs(shell).output().unwrap().status.success());
        let anna = invite(&host, "anna --role member", "");
        host.succeeds("access grant shop anna deployer");
        let source = "config -p shop --source --json";
        assert_eq!(host.json(source)["source"]["variables"]["SHELL_TOKEN"], "private");
        let view = anna.json(source);
        assert_eq!(view["source"]["variables"], json!({"DIRECT": "two", "INDIRECT": "one"}));
        assert!(!view.to_string().contains("private"), "{view}");
    });
}

#[test]
fn stored_file_of_a_member_is_printed_without_control_characters() {
    isolated(|| {
        let host = Host::initialized();
        let anna = deploy_granted(&host);
        let mut source = request_json(&anna, "apps/shop/sources/current", None)["source"].clone();
        let path = format!("{}/compose.yaml", source["directory"].as_str().unwrap());
        source["files"][path]["content"] = BASE64.encode(b"a:\t1\r\n\x1b[8mb: 2\rc: 3\n").into();
        let revision = request_json(&anna, "apps/shop/revision", None);
        request_json(
            &anna,
            "submit",
            Some(json!({"revision": revision, "command": "up", "source": source})),
        );
        let printed = host.command("config --source").output().unwrap();
        assert_eq!(String::from_utf8_lossy(&printed.stdout), "a:\t1\r\n\\x1b[8mb: 2\\rc: 3\n");
    });
}

#[test]
fn browser_session_cannot_create_a_deploy_token() {
    isolated(|| {
        let host = Host::initialized();
        host.succeeds("dashboard enable");
        let session = sign_in(&link(&host, "otto --role operator"));
        let request = json!({"app": "shop", "name": "ci", "ttl_seconds": 3600});
        let response = request_json(&session, "tokens/deploy", Some(request));
        assert_eq!(response["message"], "a browser session cannot create deploy tokens");
        assert_eq!(host.succeeds("access token ls -q").stdout, "");
    });
}
