//! What viewers and members get of a revision does not depend on what they may not read.

use serde_json::{Value, json};

use super::reader::RevisionReader;
use super::*;
use crate::ViewerSettings;
use muster_model::testing::{deployment, revision};
use muster_model::{Intent, Role};

fn parsed<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

/// Returns a revision with `token` in every place for secrets, and `variable` in every environment.
fn with_token(token: &str, variable: &str) -> Revision {
    let (mut web, url) = (deployment("web", 1), format!("http://db/{token}?key={token}"));
    let hook = json!({"command": ["curl", url], "environment": {"A": variable}});
    let container = &mut web.container;
    container
        .files
        .push(parsed(json!({"target": "/key", "content": token, "mode": 0, "secret": true})));
    container.labels = parsed(json!({"caddy.basic_auth.anna": token, "widget": url}));
    container.secret_variables.values.insert("db.env/KEY".to_owned(), token.to_owned());
    container.secret_variables.files.insert("/key".to_owned(), token.to_owned());
    container.environment.insert("A".to_owned(), variable.to_owned());
    (container.command, container.entrypoint) = (Some(vec![url.clone()]), Some(vec![url.clone()]));
    container.logging = parsed(json!(["splunk", {"splunk-token": token, "splunk-url": url}]));
    container.tuning.storage_opt.insert("key".to_owned(), token.to_owned());
    container.hooks.post_start.push(parsed(hook.clone()));
    container.hooks.pre_stop.push(parsed(hook.clone()));
    container.hooks.pre_start.push(parsed(json!({"container": container})));
    web.backup.before.push(parsed(hook.clone()));
    web.backup.after.push(parsed(hook));
    web.routes.push(parsed(json!({"hosts": ["a.test"], "filters": {
        "users": [format!("anna:{token}")],
        "forward_auth": {"address": format!("https://a:{token}@auth.test/{token}")},
        "request_headers": {"Authorization": token},
        "response_headers": {"Set-Cookie": token},
    }})));
    let mut revision = revision(2, &[("web", web.clone())]);
    revision.jobs.insert("web-run".into(), parsed(json!({"deployment": web})));
    let driver_opts = parsed(json!({"type": "cifs", "o": format!("addr=nas,password={token}")}));
    let volume = muster_model::VolumeSpec { driver_opts, ..Default::default() };
    revision.volumes.insert("nas".to_owned(), volume);
    Revision { parents: vec![token.into()], ..revision }
}

#[test]
fn redacted_revision_does_not_depend_on_secrets() {
    let shown = |token, variable, hides| redacted(&with_token(token, variable), hides);
    assert_eq!(shown("right", "right", true), shown("wrong", "wrong", true));
    assert_eq!(shown("right", "plain", false), shown("wrong", "plain", false));
    assert_ne!(shown("right", "plain", false), shown("right", "other", false));
}

#[test]
fn guessed_secret_is_replaced_or_dropped() {
    let current = SealedRevision::new(with_token("right", "right"));
    let planned = |guess: &Revision, current: Option<&SealedRevision>| {
        let mut planned = (*without_guesses(guess, current)).clone();
        fields::replace_guesses(&mut planned, current.map(|current| &**current), true);
        Revision { parents: vec!["right".into()], ..planned }
    };
    let mut guess = with_token("wrong", "wrong");
    assert_eq!(planned(&guess, Some(&current)), *current);
    // Replicas of older revisions may still have the secret.
    assert!(!json!(planned(&guess, None)).to_string().contains("wrong"));
    guess.volumes.get_mut("nas").unwrap().driver_opts.insert("type".into(), "nfs".into());
    let volumes = planned(&guess, Some(&current)).volumes;
    assert_eq!(volumes["nas"].driver_opts["o"], "addr=nas,(secret)", "a refusal may print it");
}

/// Returns a revision with values of the cluster and of the project.
fn with_stored(value: &str) -> Revision {
    let mut web = deployment("web", 1);
    web.container.secret_variables = parsed(json!({
        "values": {"SMTP": value, "OWN": "own"},
        "of_cluster": ["SMTP"],
        "files": {"/mail": "${muster-secret:OWN} ${muster-secret:SMTP}", "/own": "${muster-secret:OWN}"},
    }));
    web.container.files = parsed(json!([
        {"target": "/key", "content": value, "mode": 0, "secret": true, "external": "key"},
        {"target": "/site", "content": value, "mode": 0, "secret": false, "external": "site"},
        {"target": "/mail", "content": "", "mode": 0, "secret": false},
        {"target": "/own", "content": "", "mode": 0, "secret": false},
    ]));
    web.container.render_secret_files();
    web.container.hooks.pre_start.push(parsed(json!({"container": web.container})));
    Revision { parents: vec![value.into()], ..revision(2, &[("web", web)]) }
}

fn deployer_reads(old: impl Into<SealedRevision>, current: &Revision) -> SealedRevision {
    let projects = [(current.app.clone(), ProjectRole::Deployer)].into();
    let me = Permissions { name: "anna".to_owned(), role: Role::Member, projects };
    RevisionReader::new(&me, current, ViewerSettings::default()).show(old.into())
}

#[test]
fn member_reads_only_what_the_current_revision_grants() {
    let removed = Revision { intent: Intent::Remove, ..with_stored("new") };
    for current in [revision(3, &[("web", deployment("web", 1))]), removed] {
        let shown = deployer_reads(with_stored("right"), &current);
        assert_eq!(shown.text(), deployer_reads(with_stored("wrong"), &current).text());
        let container = &shown.deployments[&"web".into()].container;
        assert!(
            container.secret_variables.values["OWN"] == "own"
                && container.files[3].content == "b3du"
        );
    }
    let granted = deployer_reads(with_stored("old"), &with_stored("new"));
    assert_eq!(granted.deployments, with_stored("old").deployments);
}

#[test]
fn deployer_keeps_the_fields_of_a_newer_version() {
    let mut newer = json!(Revision { parents: vec!["real".into()], ..with_stored("new") });
    newer["deployments"]["web"]["unknown"] = true.into();
    let shown = deployer_reads(parsed::<SealedRevision>(newer), &with_stored("new"));
    assert!(shown.open().is_err() && !shown.text().contains("\"real\""), "{}", shown.text());
}
