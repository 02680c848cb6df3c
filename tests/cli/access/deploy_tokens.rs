//! A CI job with a deploy token: real agents, and a machine without a context.

use super::operators::{Host, laptop};
use crate::git_deploys::version;
use crate::harness::{Sandbox, isolated, wait_until};

fn job(token: &str) -> Sandbox {
    let mut job = laptop();
    job.set("MUSTER_DEPLOY_TOKEN", token);
    job.write("compose.yaml", &version(1));
    job
}

#[test]
fn token_deploys_one_app_until_it_is_revoked_on_any_host() {
    isolated(|| {
        let (one, two) = (Host::at(7400), Host::at(7401));
        one.succeeds("cluster init --name one --advertise 127.0.0.1:7400");
        two.join(&one, "--name two --advertise 127.0.0.1:7401");
        let token = one.token("access token create -p shop");
        let ci = job(&token);
        ci.succeeds("up");
        assert!(one.run("history -p shop").stdout.contains("shop-ci"));
        assert!(!ci.project().join("../.config").exists(), "nothing is stored");
        for command in
            ["up -p blog", "down -v", "host ls", "access token create -p shop --name more"]
        {
            ci.run(command).assert_exit(1, "permission denied");
        }
        ci.refuses("dashboard link", "a deploy token cannot get other credentials");
        one.refuses(
            "access token create -p blog --name shop-ci",
            "belongs to another token or person",
        );
        let listed = two.succeeds("access token ls").stdout;
        assert!(listed.contains("shop-ci (deploys shop)") && !listed.contains("muster_deploy_"));

        one.succeeds("cluster ca rotate -y");
        ci.succeeds("ps");
        two.run(&format!("access token rm {token}"))
            .assert_exit(0, "revoked deploy token `shop-ci`");
        ci.refuses("ps", "the token was revoked");
        assert_eq!(two.run("access token ls -q").stdout, "");
        one.succeeds("access token create -p shop");
        ci.refuses("ps", "the token was revoked");
    });
}

#[test]
fn unusable_token_is_refused_with_its_reason() {
    isolated(|| {
        let host = Host::initialized();
        let token = host.token("access token create -p shop --ttl 1s");
        let expired = job(&token);
        wait_until("the expiry", || expired.run("ls").stderr.contains("the token has expired"));
        for (text, reason) in [
            ("", "the variable is empty"),
            (&token[..token.len() - 9], "the token is damaged"),
            (&host.token("access token create"), "this is not a deploy token"),
        ] {
            job(text).refuses("up", reason);
            job(text).succeeds("config");
        }
    });
}
