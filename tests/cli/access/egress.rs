//! `x-egress` in `check` and `plan`, with a real agent and a fake engine.

use super::operators::Host;
use super::projects::member;
use crate::harness::isolated;

fn file(keys: &str, rest: &str) -> String {
    format!("name: shop\nservices:\n  web: {{image: 'nginx:1.27', {keys}}}\n{rest}\n")
}

#[test]
fn plan_shows_changes_that_replace_no_container() {
    isolated(|| {
        let host = Host::initialized();
        host.sandbox.write("compose.yaml", &file("", ""));
        host.succeeds("up");
        for (text, reason) in [
            (file("", "networks: {default: {x-egress: internet}}"), "now keep it away"),
            (file("", ""), "no longer keep it away"),
            (file("", "networks: {default: {internal: true}}"), "now keep it away"),
            (file("", "  db: {image: 'nginx:1.27'}"), "no longer keep it away"),
            (
                file("deploy: {update_config: {parallelism: 3}}", "  db: {image: 'nginx:1.27'}"),
                "parallelism` changed",
            ),
        ] {
            host.sandbox.write("compose.yaml", &text);
            let plan = host.run("plan");
            assert!(plan.code != 0 && plan.stdout.contains(reason), "{plan:?}");
            host.succeeds("up");
            host.run("plan").assert_exit(0, "nothing would change");
        }
    });
}

#[test]
fn restriction_without_effect_is_reported() {
    isolated(|| {
        let host = Host::initialized();
        let both = "networks: {default: {x-egress: internet}, proxy: }";
        for (text, reason) in [
            (file("", "x-egress: internet"), "it is set at the top level"),
            (
                file("networks: [default, proxy]", both),
                "reaches the LAN through its network `proxy`",
            ),
        ] {
            host.sandbox.write("compose.yaml", &text);
            host.run("up").assert_exit(0, reason);
        }
    });
}

#[test]
fn member_is_warned_before_down_ends_a_grant() {
    isolated(|| {
        let host = Host::initialized();
        let anna = member(&host, "anna", "deployer");
        host.sandbox
            .write("compose.yaml", &file("volumes: [data:/a]", "volumes: {data: {name: common}}"));
        host.succeeds("up");
        anna.run("-p shop down").assert_exit(0, "only an operator can deploy this app again");
    });
}
