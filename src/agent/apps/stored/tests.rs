//! Which requests are accepted, and which contents are added to a revision.

use std::collections::BTreeMap;

use super::*;
use muster_logic::testing::{deployment, host, revision};
use muster_model::{Job, ServiceName};

fn name(kind: StoredKind, name: &str) -> StoredName {
    StoredName { kind, name: name.to_owned() }
}

fn secret(text: &str) -> StoredName {
    name(StoredKind::Secret, text)
}

fn request(name: StoredName, content: &[u8], replace: bool) -> StoreRequest {
    StoreRequest { name, content: BASE64.encode(content), labels: BTreeMap::new(), replace }
}

/// Applies a request.
#[track_caller]
fn store(state: &mut State, request: StoreRequest, at: u64) -> bool {
    let change = next_change(state, request, WallSeconds(at)).unwrap();
    let changed = change.is_some();
    change.iter().for_each(|change| _ = state.store(change));
    changed
}

/// Returns a state with a secret and a config, both named `key`.
fn state() -> State {
    let mut state = State::new(host(1), 1, Vec::new(), Vec::new());
    assert!(store(&mut state, request(secret("key"), b"hidden", false), 10));
    assert!(store(&mut state, request(name(StoredKind::Config, "key"), b"shown", false), 10));
    state
}

fn file(name: &str, secret: bool, content: &str) -> FileSpec {
    FileSpec {
        target: format!("/{name}-{secret}"),
        content: content.to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o400,
        secret,
        external: Some(name.to_owned()),
        mount: None,
    }
}

#[test]
fn managed_objects_cannot_be_changed_as_secrets() {
    let state = state();
    for kind in [StoredKind::Ingress, StoredKind::Certificate, StoredKind::Backup] {
        let request = request(name(kind, "acme"), b"{}", false);
        let error = next_change(&state, request, WallSeconds(1)).unwrap_err();
        assert!(error.hint.unwrap().contains(kind.command()));
        let names = vec!["acme".to_owned()];
        assert!(removals(&state, UnstoreRequest { kind, names }).is_err());
    }
}

/// Returns a revision whose service and job both have these files.
fn with_files(sequence: u64, files: &[FileSpec]) -> Revision {
    let mut web = deployment("web", 1);
    web.container.files = files.to_vec();
    let mut revision = revision(sequence, &[("web", web.clone())]);
    let job = Job { deployment: web, manual: true, schedule: Vec::new() };
    revision.jobs.insert(ServiceName::new("tidy"), job);
    revision
}

#[test]
fn invalid_request_is_refused_with_the_reason() {
    let state = state();
    let cases = [
        (request(secret("key"), b"x", false), "secret `key` already exists"),
        (request(secret("other"), b"x", true), "the cluster has no secret `other`"),
        (request(secret("a/b"), b"x", false), "`a/b` is not a valid name for a secret"),
        (request(secret("new"), b"", false), "the content of secret `new` is empty"),
        (
            request(secret("new"), &vec![0; 500 * 1024 + 1], false),
            "the content of secret `new` is larger than 500 KiB",
        ),
        (
            StoreRequest { content: "?".to_owned(), ..request(secret("new"), b"x", false) },
            "the content is not valid base64",
        ),
    ];
    for (request, expected) in cases {
        let error = next_change(&state, request, WallSeconds(1)).unwrap_err();
        assert_eq!(error.message, expected);
    }
    let largest = request(name(StoredKind::Config, "new"), &vec![0; 1000 * 1024], false);
    assert!(next_change(&state, largest, WallSeconds(1)).is_ok());
}

#[test]
fn rotation_keeps_labels_and_creation_time() {
    let mut state = state();
    let labels: BTreeMap<_, _> = [("team".to_owned(), "a".to_owned())].into();
    let create = StoreRequest { labels: labels.clone(), ..request(secret("db"), b"one", false) };
    assert!(store(&mut state, create, 20));
    assert!(!store(&mut state, request(secret("db"), b"one", true), 30), "it is the same");
    assert!(store(&mut state, request(secret("db"), b"second", true), 40));
    let info = state.stored_info(&secret("db")).unwrap();
    assert_eq!((info.created.0, info.updated.0, info.size, &info.labels), (20, 40, 6, &labels));
    let listed: Vec<String> = views(&state).iter().map(|view| view.name.to_string()).collect();
    assert_eq!(listed, ["config `key`", "secret `db`", "secret `key`"]);
}

#[test]
fn contents_are_filled_in_unless_the_revision_has_them() {
    let state = state();
    let kept = BASE64.encode(b"of an older revision");
    let files = [file("key", true, ""), file("key", false, ""), file("key", true, &kept)];
    let mut revision = with_files(1, &files);
    assert_eq!(fill(&state, &mut revision), []);
    for (_, deployment) in revision.all_deployments() {
        let contents = deployment.container.files.iter().map(|file| file.content.as_str());
        let expected = [BASE64.encode(b"hidden"), BASE64.encode(b"shown"), kept.clone()];
        assert_eq!(contents.collect::<Vec<_>>(), expected);
    }
}

#[test]
fn missing_object_is_reported_once_with_a_create_hint() {
    let mut revision = with_files(1, &[file("db", true, ""), file("site", false, "")]);
    let missing = fill(&state(), &mut revision);
    let messages: Vec<_> =
        missing.into_iter().map(|refusal| (refusal.message, refusal.hint.unwrap())).collect();
    let expected = [
        ("the cluster has no config `site`", "run `muster configs create site FILE` to create it"),
        ("the cluster has no secret `db`", "run `muster secret create db FILE` to create it"),
    ];
    assert_eq!(messages, expected.map(|(message, hint)| (message.to_owned(), hint.to_owned())));
}

#[test]
fn object_in_use_fails_the_whole_removal() {
    let mut state = state();
    store(&mut state, request(secret("free"), b"x", false), 10);
    state.add_revision(with_files(1, &[file("key", true, "eA==")]));
    let remove = |state: &State, names: &[&str]| {
        let names = names.iter().map(|&name| name.to_owned()).collect();
        let removals = removals(state, UnstoreRequest { kind: StoredKind::Secret, names });
        removals.map(|changes| changes.len()).map_err(|error| error.message)
    };
    let app = muster_logic::testing::app();
    assert_eq!(
        remove(&state, &["free", "key"]),
        Err(format!("secret `key` is used by app `{app}`"))
    );
    let unknown = "the cluster has no secret `none`".to_owned();
    assert_eq!(remove(&state, &["free", "none"]), Err(unknown));
    assert_eq!(remove(&state, &["free", "free"]), Ok(1));
    state.add_revision(with_files(2, &[]));
    assert_eq!(remove(&state, &["free", "key"]), Ok(2));
}
