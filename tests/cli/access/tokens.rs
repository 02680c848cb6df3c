//! Tokens, invitations and dashboard links end with their creator, and can be listed and revoked. Uses real agents with
//! a fake engine.

use serde_json::{Value, json};

use super::operators::{Host, assert_ok, assert_refused, laptop};
use crate::browser::{link, request_json, sign_in};
use crate::harness::{Ended, Sandbox, check, isolated, wait_until};

const CREATOR_REMOVED: &str = "the person who created it was removed";

fn two_hosts() -> (Host, Host) {
    let (host, two) = (Host::at(7400), Host::at(7401));
    host.succeeds("cluster init --name one --advertise 127.0.0.1:7400");
    two.join(&host, "--name two --advertise 127.0.0.1:7401");
    wait_until("both hosts", || host.run("host ls -q").stdout == "one\ntwo\n");
    (host, two)
}

/// Returns the laptop of a person whom a host has admitted.
fn admit(host: &Host, user: &str) -> Sandbox {
    let laptop = host.invite(user);
    laptop.succeeds("context use lab");
    laptop
}

#[track_caller]
fn secret(output: &Ended) -> String {
    assert_ok(output);
    output.stdout.trim().to_owned()
}

fn accept(invitation: &str) -> Ended {
    laptop().run(&format!("context add new {invitation}"))
}

fn join(token: &str) -> Ended {
    Host::at(7402).run(&format!("cluster join {token} --name three --advertise 127.0.0.1:7402"))
}

#[test]
fn tokens_expire_with_their_creator_even_if_the_name_is_reused() {
    isolated(|| {
        let host = Host::initialized();
        let spare = host.token("access invite bob --ttl 30d");
        let bob = admit(&host, "bob");
        let invitation = secret(&bob.run("access invite bob2 --ttl 30d"));
        let token = secret(&bob.run("access token create --reusable 5 --ttl 30d"));
        let unrelated = host.token("access invite carl");
        host.succeeds("access rm bob");
        assert_refused(&accept(&invitation), 1, CREATOR_REMOVED);
        assert_refused(&accept(&spare), 1, "the person that it invites was removed");

        host.stop();
        host.start();
        admit(&host, "bob");
        assert_refused(&accept(&invitation), 1, CREATOR_REMOVED);
        assert_refused(&join(&token), 1, CREATOR_REMOVED);
        assert_eq!(host.run("access token ls -q").stdout.lines().count(), 1);
        assert_ok(&accept(&unrelated));
        check(&host.run("access ls -q"), 0, "bob\ncarl\n", "");
        assert!(host.run("access audit").stdout.contains(CREATOR_REMOVED));
    });
}

#[test]
fn tokens_of_all_hosts_are_listed_and_revoked() {
    isolated(|| {
        let (host, two) = two_hosts();
        let viewer = admit(&host, "vera --role viewer");
        let member = admit(&host, "max --role member");
        let token = host.token("access token create --reusable 3");
        let invitation = two.token("access invite anna --role viewer");

        let mut listed: Value =
            serde_json::from_str(&secret(&viewer.run("access token ls --json"))).unwrap();
        for token in listed.as_array_mut().unwrap() {
            (token["id"], token["expires"]) = (Value::Null, Value::Null);
        }
        let expected = json!([
            {"id": null, "kind": "host", "name": null, "role": null, "uses_left": 3,
             "expires": null, "created_by": "local", "host": "one"},
            {"id": null, "kind": "person", "name": "anna", "role": "viewer", "uses_left": 1,
             "expires": null, "created_by": "local", "host": "two"},
        ]);
        assert_eq!(listed, expected);
        let table = host.run("access token ls").stdout;
        assert!(table.contains("3 hosts") && table.contains("anna (viewer)"), "{table}");
        // The harness masks ids.
        let ids =
            String::from_utf8(host.sandbox.command("access token ls -q").output().unwrap().stdout);
        let remove = format!("access token rm {}", ids.unwrap().lines().last().unwrap());
        member.refuses("access token ls", "permission denied");
        viewer.refuses(&remove, "permission denied");
        host.refuses("access token rm anna", "invalid token id");
        host.refuses("access token rm 0123456789ab", "no token");

        check(&host.run(&remove), 0, "", "revoked invitation `[ID]` for `anna` on host `two`\n");
        assert_eq!(two.json(&format!("access token rm {token} --json"))["host"], "one");
        check(&host.run("access token ls -q"), 0, "", "");
        assert_refused(&join(&token), 1, "this token was revoked");

        let unreachable = two.token("access token create");
        two.stop();
        let output = host.run(&format!("access token rm {unreachable}"));
        assert!(output.code != 0 && output.stderr.contains("it may be on `two`"), "{output:?}");
        two.start();
        assert_refused(&accept(&invitation), 1, "this token was revoked");
    });
}

#[test]
fn host_rejects_tokens_revoked_while_it_was_offline() {
    isolated(|| {
        let (host, two) = two_hosts();
        let bob = admit(&two, "bob");
        let invitation = secret(&bob.run("access invite bob2"));
        let of_the_host = two.token("access invite carl");
        two.stop();
        host.succeeds("access rm bob");
        host.stop();
        two.start();
        assert_refused(&accept(&invitation), 1, "cannot reach any other host");
        assert_ok(&accept(&two.token("access invite dora")));

        two.stop();
        host.start();
        two.start();
        // Refused for one of two reasons, depending on whether the hosts have met yet.
        assert_eq!(accept(&invitation).code, 1);
        wait_until("the reason", || accept(&invitation).stderr.contains(CREATOR_REMOVED));

        two.stop();
        host.succeeds("host forget --yes two --force");
        two.start();
        assert_ne!(accept(&of_the_host).code, 0);
    });
}

#[test]
fn sessions_and_their_invitations_expire_with_their_creator() {
    isolated(|| {
        let host = Host::new();
        host.succeeds("cluster init --name one --advertise 127.0.0.1:7400");
        host.succeeds("dashboard enable");
        let invite = |session: &str, name: &str| {
            let request = json!({"name": name, "role": "operator", "ttl_seconds": 3600});
            let response = request_json(session, "operators/create", Some(request));
            response["token"].as_str().unwrap().to_owned()
        };
        let has_ended = |session: &str| request_json(session, "me", None)["kind"] == "forbidden";

        // This session is older than the person's certificate.
        let early = sign_in(&link(&host.sandbox, "bob --role operator"));
        let bob = admit(&host, "bob");
        let carl = sign_in(&link(&bob, "carl --role operator"));
        let (used, unused) = (invite(&carl, "dora"), invite(&carl, "eve"));
        assert_ok(&accept(&used));
        host.succeeds("access rm bob");
        assert!(has_ended(&early) && has_ended(&carl));
        assert_refused(&accept(&unused), 1, CREATOR_REMOVED);

        let invitation = invite(&sign_in(&link(&host.sandbox, "finn --role operator")), "eve");
        host.succeeds("dashboard revoke finn");
        sign_in(&link(&host.sandbox, "finn --role operator"));
        assert_refused(&accept(&invitation), 1, "the dashboard session that created it has ended");

        let (two, token) = (Host::at(7401), host.token("access token create"));
        two.succeeds(&format!("cluster join {token} --name two --advertise 127.0.0.1:7401"));
        wait_until("the settings", || two.run("dashboard sessions -q").stdout == "finn\n");
        let of_two = sign_in(&link(&two.sandbox, "gus --role operator --host one"));
        assert!(!has_ended(&of_two));
        host.succeeds("host forget --yes two --force");
        assert!(has_ended(&of_two));
    });
}
