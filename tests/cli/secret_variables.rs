//! Stored variables and encrypted env files, with real agents and a fake engine.

use data_encoding::BASE64;
use muster::api::client::Client;
use muster::docker::fake::{Behaviour, FakeImage};
use muster::model::ContainerSpec;

use crate::access::operators::{Host, assert_ok};
use crate::git_deploys::{Repository, web};
use crate::harness::{Sandbox, isolated, wait_until};

pub(crate) const KEY: &str = include_str!("../../src/sops/fixtures/key.txt");
/// Has `DB_PASSWORD=correct-horse`.
pub(crate) const ENCRYPTED: &str = include_str!("../../src/sops/fixtures/dotenv.env");

/// Returns what the engine was asked to create for the only container of an app.
pub(crate) fn created(host: &Host, app: &str) -> Option<ContainerSpec> {
    host.engine.with(|engine| {
        let mut all = engine.containers().unwrap();
        all.retain(|container| container.replica.app.as_str() == app);
        let [only] = all.as_slice() else { return None };
        Some(engine.made(&only.id)?.spec.clone())
    })
}

#[track_caller]
pub(crate) fn await_password(host: &Host, app: &str, expected: &str) {
    wait_until(expected, || {
        created(host, app).is_some_and(|it| it.environment["PASSWORD"] == expected)
    });
}

#[track_caller]
fn store(host: &Host, args: &str, value: &str) -> String {
    let ended = host.run_with_input(&format!("secret {args} --variable"), value);
    assert_ok(&ended);
    ended.stderr
}

pub(crate) fn invite(host: &Host, name_and_role: &str, file: &str) -> Sandbox {
    let mut machine = host.invite(name_and_role);
    machine.set("MUSTER_CONTEXT", "lab");
    machine.write("compose.yaml", file);
    machine
}

/// Runs each command that shows an app, and checks that none prints the text.
#[track_caller]
fn assert_hidden(machine: &Sandbox, secret: &str) {
    for command in [
        "plan",
        "history",
        "diff 1 2",
        "ps",
        "logs",
        "config",
        "access audit",
        "secret ls --variable",
    ] {
        for options in ["", "--json"] {
            let ended = machine.run(&format!("{options} {command}"));
            let text = format!("{ended:?}");
            assert!(!text.contains(secret), "{command}: {text}");
        }
    }
    machine.succeeds("diff 1 2");
}

#[test]
fn stored_variable_reaches_only_the_container_and_is_rotated() {
    isolated(|| {
        let host = Host::initialized();
        let settings = "environment: {PASSWORD: '${PW:?}'}\n    command: serve --key=${PW}\n    \
                        configs: [site]\nconfigs:\n  site: {content: 'key ${PW};'}";
        let file = web("nginx:1.27", settings);
        host.write("compose.yaml", &file);
        let output = ("login with hidden $one failed\n".to_owned(), String::new());
        let image = FakeImage::new(Behaviour { output, ..Behaviour::default() });
        host.engine.with(|engine| engine.add_image("nginx:1.27", image));
        host.run("up").assert_exit(1, "required variable PW");
        store(&host, "create PW", "hidden $one\n");
        host.succeeds("up");
        let spec = created(&host, "shop").unwrap();
        assert_eq!(spec.environment["PASSWORD"], "hidden $one");
        assert_eq!(spec.command.unwrap(), ["serve", "--key=hidden $one"]);
        assert!(
            spec.files[0].secret && spec.files[0].content == BASE64.encode(b"key hidden $one;")
        );
        host.succeeds("plan");
        assert!(host.succeeds("logs").stdout.contains("login with (secret) failed"));
        assert_eq!(host.succeeds("logs --grep hidden").stdout, "");
        host.refuses("secret rm --variable PW", "variable `PW` is used by app `shop`");

        let skipped = store(&host, "rotate PW --no-update", "hidden-two");
        assert!(skipped.contains("not updated to the new variable: `shop`"), "{skipped}");
        host.succeeds("restart");
        assert_eq!(host.json("secret ls --variable --json")[0]["outdated"][0], "shop");
        let plan = host.exits("plan", 2).stdout;
        assert!(plan.contains("`environment.PW`"), "{plan}");
        host.succeeds("up");
        await_password(&host, "shop", "hidden-two");
        assert_eq!(host.json("secret ls --variable --json")[0]["outdated"], serde_json::json!([]));

        assert!(
            store(&host, "create PW -p shop", "hidden-own").contains("`shop`; run `muster up`")
        );
        store(&host, "rotate PW -p shop", "hidden-three");
        await_password(&host, "shop", "hidden-three");
        assert_eq!(
            created(&host, "shop").unwrap().files[0].content,
            BASE64.encode(b"key hidden-three;")
        );
        host.succeeds("secret rm --variable PW");
        let viewer = invite(&host, "ben --role viewer", &file);
        viewer.succeeds("plan");
        host.succeeds("rollback");
        await_password(&host, "shop", "hidden-two");
        assert_hidden(&host, "hidden");
        assert_hidden(&viewer, "hidden");
        host.succeeds("down");
        host.succeeds("secret rm --variable -p shop PW");
    });
}

#[test]
fn member_only_gets_variables_of_the_app_and_granted_ones() {
    isolated(|| {
        let host = Host::initialized();
        let file =
            |variable: &str| web("nginx:1.27", &format!("environment: {{PASSWORD: '{variable}'}}"));
        for (args, value) in
            [("SMTP", "of-cluster"), ("-p blog BLOG", "of-blog"), ("-p shop OWN", "own")]
        {
            store(&host, &format!("create {args}"), value);
        }
        let anna = invite(&host, "anna --role member", &file("${OWN}/${SMTP:-no}/${BLOG:-no}"));
        host.succeeds("access grant shop anna admin");
        anna.succeeds("up");
        await_password(&host, "shop", "own/no/no");
        assert_eq!(anna.run("secret ls --variable -q").stdout, "OWN\n");
        anna.run_with_input("secret rotate --variable -p shop OWN", "new")
            .assert_exit(1, "permission");
        let refusals = ["SMTP", "BLOG", "blog.BLOG", "NONE"].map(|name| {
            anna.write("compose.yaml", &file(&format!("$${{muster-secret:{name}}}")));
            anna.exits("up", 1).stderr.replace(name, "NAME")
        });
        assert!(refusals[0].contains("may not use the variable `NAME`"), "{refusals:?}");
        assert!(refusals.iter().all(|one| *one == refusals[0]), "{refusals:?}");

        host.write("compose.yaml", &file("${SMTP}"));
        host.succeeds("up");
        anna.write("compose.yaml", &file("kept/${SMTP}"));
        anna.succeeds("up");
        await_password(&host, "shop", "kept/of-cluster");
        anna.write("compose.yaml", &file("none"));
        anna.succeeds("up");
        anna.refuses("rollback", "members may not use the variable `SMTP` of the cluster");
    });
}

#[test]
fn encrypted_file_is_decrypted_for_the_container_only() {
    isolated(|| {
        let host = Host::initialized();
        let file = web("nginx:1.27", "environment: {PASSWORD: '${DB_PASSWORD}'}");
        host.write("compose.yaml", &file);
        host.write(".env", "DB_PASSWORD=plain");
        host.succeeds("up");
        host.write(".env", ENCRYPTED);
        host.refuses("up", "cannot decrypt `.env`: found no age key for `age1");
        host.succeeds("ps");
        host.write("../.config/sops/age/keys.txt", KEY);
        host.succeeds("up");
        await_password(&host, "shop", "correct-horse");
        assert_hidden(&host, "horse");
        host.refuses(
            "export --to kubernetes --stdout",
            "cannot export the secret variable `DB_PASSWORD`",
        );
        let revision =
            host.runtime.block_on(Client::new(host.socket()).revision(&"shop".into())).unwrap();
        assert!(!revision.text().contains("pa$sword"), "unused values stay on this machine");

        host.write(".env", &ENCRYPTED.replace("=1.2", "=1.3"));
        host.refuses("up", "the MAC does not match");
    });
}

#[test]
fn git_app_uses_the_stored_key_unless_it_is_confined_to_another_app() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("db.env", ENCRYPTED);
        repository.commit(
            "compose.yaml",
            &web("nginx:1.27", "env_file: db.env\n    environment: {PASSWORD: '${PW:?}'}"),
        );
        let follow = format!("git add {}", repository.path());
        store(&host, "create PW -p shop", "stored");
        host.refuses(&follow, "muster secret create --variable SOPS_AGE_KEY");
        store(&host, "create SOPS_AGE_KEY", KEY);
        store(&host, "create SOPS_AGE_KEY -p blog", KEY);
        host.succeeds(&format!("{follow} --dry-run"));
        host.refuses(&format!("{follow} --confined"), "found no age key");
        store(&host, "create SOPS_AGE_KEY -p shop", KEY);
        host.succeeds(&format!("{follow} --confined"));
        await_password(&host, "shop", "stored");
        assert_eq!(created(&host, "shop").unwrap().environment["DB_PASSWORD"], "correct-horse");
    });
}
