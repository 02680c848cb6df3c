//! Viewers can neither read secrets nor test guesses: a real agent, and a viewer on a machine of its own.

use muster::model::SealedRevision;

use super::operators::Host;
use crate::browser::{link, request_json, sign_in};
use crate::harness::{Sandbox, isolated};

/// Every credential contains the variable `TOKEN`, which has eight characters.
const SHOP: &str = r#"
services:
  web:
    image: nginx:1.27
    secrets: [password]
    x-ingress:
      host: shop.test
      port: 80
      tls: false
      users: ["anna:$$apr1$$${TOKEN}$$0123456789012345678901"]
      forward_auth: "http://auth.test/check?key=${TOKEN}"
      headers: {request: {Authorization: "Bearer ${TOKEN}"}}
  worker:
    image: nginx:1.27
    scale: 0
    command: [work, "--queue=amqp://shop:${TOKEN}@queue"]
    environment: {KEY: "${TOKEN}"}
    post_start: [{command: "true", environment: {KEY: "${TOKEN}"}}]
    volumes: ["nas:/nas"]
    logging: {driver: splunk, options: {splunk-token: "${TOKEN}", tag: shop}}
    x-health: {http: {port: 80, path: "/up?key=${TOKEN}", headers: {Key: "${TOKEN}"}}}
    x-autoscale:
      min: 0
      max: 2
      metrics: [{prometheus: "http://web/metrics?key=${TOKEN}", name: jobs, per_replica: 5}]
  admin:
    image: nginx:1.27
    labels:
      traefik.http.routers.admin.rule: Host(`admin.test`)
      traefik.http.routers.admin.middlewares: login
      traefik.http.middlewares.login.basicauth.users: "anna:$$apr1$$${TOKEN}$$0123456789012345678901"
volumes:
  nas: {driver_opts: {type: cifs, device: //nas.test/shop, o: "addr=nas.test,password=${TOKEN}"}}
secrets:
  password: {environment: TOKEN}
"#;

/// Returns the exit code and the output of a command, with its ids.
fn output(machine: &Sandbox, token: &str, args: &str) -> (Option<i32>, String) {
    let output = machine.command(args).env("TOKEN", token).output().unwrap();
    (output.status.code(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

fn invite(host: &Host, name: &str, role: &str) -> Sandbox {
    let mut machine = host.invite(&format!("{name} --role {role}"));
    machine.set("MUSTER_CONTEXT", "lab");
    machine.write("compose.yaml", SHOP);
    machine
}

#[test]
fn viewer_learns_nothing_that_depends_on_a_secret() {
    isolated(|| {
        let host = Host::initialized();
        host.sandbox.write("compose.yaml", SHOP);
        let client = muster::api::client::Client::new(host.sandbox.socket());
        let mut revisions: Vec<SealedRevision> = Vec::new();
        for token in ["private1", "private2"] {
            let (code, text) = output(&host.sandbox, token, "up -d");
            assert_eq!(code, Some(0), "{text}");
            revisions.push(host.runtime.block_on(client.revision(&"shop".into())).unwrap());
        }
        assert!(output(&host.sandbox, "", "diff 1 2").1.contains("Bearer private2"));
        host.sandbox.write("key", "private");
        host.succeeds("secret create key key");
        let (ben, eve) = (invite(&host, "ben", "viewer"), invite(&host, "eve", "member"));
        host.succeeds("access grant shop eve viewer");
        crate::harness::wait_until("the update", || {
            host.runtime.block_on(client.app(&"shop".into())).unwrap().settled
        });

        for viewer in [&ben, &eve] {
            let right = output(viewer, "private2", "plan --json");
            assert!(right.0 == Some(0) && !right.1.contains("driver_opts"), "{}", right.1);
            for guess in ["private1", "whatever"] {
                assert_eq!(output(viewer, guess, "plan --json"), right);
            }
            let commands = [
                "plan",
                "ls",
                "ps",
                "history",
                "diff 1 2",
                "events",
                "ingress ls",
                "volume ls",
                "autoscale",
            ];
            for command in commands
                .into_iter()
                .chain((viewer.project() == ben.project()).then_some("access audit"))
            {
                let (code, text) = output(viewer, "whatever", &format!("{command} --json"));
                let has_id = revisions.iter().any(|revision| text.contains(revision.id().short()));
                assert!(code == Some(0) && !has_id && !text.contains("private"), "{text}");
            }
            viewer.refuses(&format!("diff 1 {}", revisions[1].id().short()), "no revision");
            let history: serde_json::Value =
                serde_json::from_str(&output(viewer, "", "history --json").1).unwrap();
            viewer.succeeds(&format!("diff 1 {}", history[0]["revision"].as_str().unwrap()));
        }
        host.succeeds("dashboard enable");
        let session = sign_in(&link(&host, "ben"));
        for path in ["revision", "revisions/1", "settings"] {
            let text = request_json(&session, &format!("apps/shop/{path}"), None).to_string();
            assert!(text.contains("KEY") && !text.contains("private"), "{text}");
        }
        assert!(ben.run("secret ls --json").stdout.contains(r#""size": 0"#));
    });
}

#[test]
fn operator_decides_whether_viewers_see_variables() {
    isolated(|| {
        let host = Host::initialized();
        let file = "services: {web: {image: 'nginx:1.27', environment: {KEY: '${TOKEN}'}}}";
        host.write("compose.yaml", file);
        for token in ["plain1", "plain2"] {
            assert_eq!(output(&host, token, "up").0, Some(0));
        }
        let ben = invite(&host, "ben", "viewer");
        ben.write("compose.yaml", file);
        host.succeeds("dashboard enable");
        let session = sign_in(&link(&host, "ben"));
        let check = |is_shown: bool| {
            assert_eq!(ben.json("access viewers --json")["show_variables"], is_shown);
            for path in ["revision", "revisions/2", "history", "diff/1/2", "settings"] {
                let text = request_json(&session, &format!("apps/shop/{path}"), None).to_string();
                assert!(text.contains("KEY") && text.contains("plain2") == is_shown, "{text}");
            }
            assert_eq!(output(&ben, "plain2", "plan") != output(&ben, "plain1", "plan"), is_shown);
        };
        check(false);
        ben.refuses("access viewers --variables show", "permission denied");
        for (choice, is_shown) in [("show", true), ("hide", false)] {
            host.succeeds(&format!("access viewers --variables {choice}"));
            check(is_shown);
        }
    });
}
