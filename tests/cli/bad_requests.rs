//! Regressions found by schemathesis (tests/schemathesis), against a real agent with a fake engine.

use std::net::TcpStream;

use serde_json::json;

use crate::browser::{ask, curl, link, sign_in};
use crate::harness::{inside, wait_until};
use crate::people::{Host, well};

#[test]
fn bad_requests_are_not_reported_as_failures_of_the_cluster() {
    inside("bad_requests::bad_requests_are_not_reported_as_failures_of_the_cluster", || {
        let host = Host::new();
        well(&host.run("init --name one"));
        well(&host.run("dashboard enable"));
        let session = sign_in(&link(&host.sandbox, ""));
        let copy = json!({"app": "shop", "key": "data", "from": "a", "to": "b"});
        for (path, body, words) in [
            ("stored?all=null", None, "invalid request"),
            ("operators?all=true&all=true", None, "invalid request"),
            ("nodes/%ff", None, "invalid request"),
            ("volumes/copy", Some(copy), "no host has the id `a`"),
        ] {
            let error = ask(&session, path, body);
            assert!(
                error["kind"] == "user" && error.to_string().contains(words),
                "{path}: {error}"
            );
        }
        let head = curl(&session, "apps/none", &["--head"]);
        assert!(head.contains(" 404"), "{head}");
        // The header has to reach the agent, which finds that `{}` is incomplete.
        let build = curl(&session, "build", &["-d", "", "-H", "muster-build: e30="]);
        assert!(build.contains("missing field"), "{build}");
    });
}

#[test]
fn the_dashboard_can_be_enabled_right_after_it_was_disabled() {
    inside("bad_requests::the_dashboard_can_be_enabled_right_after_it_was_disabled", || {
        let host = Host::new();
        well(&host.run("init --name one"));
        well(&host.run("dashboard enable"));
        wait_until("the dashboard", || TcpStream::connect("127.0.0.1:7443").is_ok());
        well(&host.run("dashboard disable"));
        well(&host.run("dashboard enable"));
    });
}
