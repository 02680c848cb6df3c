//! Regressions found by schemathesis (tests/schemathesis), against a real agent with a fake engine.

use std::net::TcpStream;

use serde_json::json;

use super::operators::Host;
use crate::browser::{curl, link, request_json, sign_in};
use crate::harness::{isolated, wait_until};

#[test]
fn bad_requests_are_not_reported_as_cluster_failures() {
    isolated(|| {
        let host = Host::initialized();
        host.succeeds("dashboard enable");
        let session = sign_in(&link(&host.sandbox, ""));
        let copy = json!({"app": "shop", "key": "data", "from": "a", "to": "b"});
        for (path, body, message) in [
            ("stored?all=null", None, "invalid request"),
            ("operators?all=true&all=true", None, "invalid request"),
            ("nodes/%ff", None, "invalid request"),
            ("volumes/copy", Some(copy), "no host has the id `a`"),
        ] {
            let error = request_json(&session, path, body);
            assert!(
                error["kind"] == "user" && error.to_string().contains(message),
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
fn dashboard_can_be_enabled_right_after_it_was_disabled() {
    isolated(|| {
        let host = Host::initialized();
        host.succeeds("dashboard enable");
        wait_until("the dashboard", || TcpStream::connect("127.0.0.1:7443").is_ok());
        host.succeeds("dashboard disable");
        host.succeeds("dashboard enable");
    });
}
