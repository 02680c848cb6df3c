//! Every row of the table says what the translator does.

use std::collections::BTreeSet;

use super::super::samples::{SAMPLES, with_key};
use super::super::*;
use super::context;
use muster_compose::key_paths;
use muster_docker::api::testing::body_of;

/// All keys of a service in the Specification and the schema of Compose 5, in words of its own: a
/// key that the loader lost would be missed here.
const SERVICE_KEYS: &str = "
    annotations attach blkio_config build cap_add cap_drop cgroup cgroup_parent command configs
    container_name cpu_count cpu_percent cpu_period cpu_quota cpu_rt_period cpu_rt_runtime
    cpu_shares cpus cpuset credential_spec depends_on deploy develop device_cgroup_rules devices
    dns dns_opt dns_search domainname entrypoint env_file environment expose extends external_links
    extra_hosts gpus group_add healthcheck hostname image init ipc isolation label_file labels
    links logging mac_address mem_limit mem_reservation mem_swappiness memswap_limit models
    network_mode networks oom_kill_disable oom_score_adj pid pids_limit platform ports post_start
    pre_start pre_stop privileged profiles provider pull_policy pull_refresh_after read_only
    restart runtime scale secrets security_opt shm_size stdin_open stop_grace_period stop_signal
    storage_opt sysctls tmpfs tty ulimits use_api_socket user userns_mode uts volumes volumes_from
    working_dir";

#[test]
fn every_service_key_has_its_own_row() {
    let keys: Vec<&str> = SERVICE_KEYS.split_whitespace().collect();
    assert_eq!(keys.len(), 93);
    for key in keys {
        assert!(table::row(&format!("services.*.{key}")).is_some(), "`{key}` has no row");
    }
}

/// Where the rows of a key's parts end: below, all share the verdict of the row.
#[test]
fn every_schema_key_is_covered_by_a_row() {
    let paths = key_paths();
    assert!(paths.len() > 300, "only {} paths", paths.len());
    for path in &paths {
        let own = table::row(path);
        let is_covered = |row: &Row| row.cluster.by != AppliedBy::Parts;
        let mut above = path.match_indices('.').filter_map(|(at, _)| table::row(&path[..at]));
        assert!(own.is_some() || above.any(is_covered), "`{path}` has no row");
    }
}

#[test]
fn table_has_no_duplicate_or_unknown_keys() {
    let paths = key_paths();
    let mut seen = BTreeSet::new();
    for row in table::rows() {
        assert!(seen.insert(row.key), "`{}` has two rows", row.key);
        assert!(paths.contains(row.key), "`{}` is no key", row.key);
        let has_parts = table::has_children(row.key);
        assert_eq!(has_parts, row.cluster.by == AppliedBy::Parts, "`{}` and its parts", row.key);
    }
}

#[test]
fn rows_without_full_support_give_a_reason() {
    for row in table::rows() {
        let cell = &row.cluster;
        let plain = cell.verdict == Verdict::Done && cell.by != AppliedBy::Informative;
        assert_eq!(plain, cell.reason.is_empty(), "`{}`", row.key);
        assert!(!cell.reason.ends_with('.'), "`{}` ends with a full stop", row.key);
    }
}

/// Loads a file beside some others and translates it.
fn translated(text: &str) -> Translation {
    let folder = tempfile::tempdir().unwrap();
    let files = [
        ("compose.yaml", text),
        ("other.yaml", "services: {base: {image: base, user: root}}"),
        ("vars.env", "FROM=file\n"),
        ("labels.env", "from=file\n"),
    ];
    for (name, text) in files {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let options = muster_compose::LoadOptions {
        working_directory: folder.path().to_owned(),
        project_name: Some("app".to_owned()),
        ..muster_compose::LoadOptions::default()
    };
    let loaded = muster_compose::load(&options).unwrap_or_else(|failed| panic!("{failed}"));
    translate(&loaded.project, &context())
}

#[test]
fn keys_handled_by_the_loader_change_the_revision() {
    const WITHOUT: &str = "services: {web: {image: x}}";
    let cases = [
        ("include", "include: [other.yaml]\nservices: {web: {image: x}}"),
        ("services.*.env_file", "services: {web: {image: x, env_file: vars.env}}"),
        (
            "services.*.extends",
            "services: {web: {image: x, extends: {file: other.yaml, service: base}}}",
        ),
        ("services.*.label_file", "services: {web: {image: x, label_file: labels.env}}"),
        ("services.*.profiles", "services: {web: {image: x, profiles: [off]}, db: {image: x}}"),
    ];
    let rows = table::rows().filter(|row| row.cluster.by == AppliedBy::Loader).map(|row| row.key);
    assert_eq!(rows.collect::<Vec<_>>(), cases.map(|(key, _)| key));
    let without = translated(WITHOUT);
    for (key, text) in cases {
        let with = translated(text);
        assert!(with.revision.deployments != without.revision.deployments, "`{key}`");
        assert_eq!(with.notes, [], "`{key}`");
        assert_eq!(with.refusals, [], "`{key}`");
    }
    let deployments_of = |text: &str| translated(text).revision.deployments;
    let web = ServiceName::new("web");
    assert_eq!(deployments_of(cases[1].1)[&web].container.environment["FROM"], "file");
    assert_eq!(deployments_of(cases[2].1)[&web].container.user.as_deref(), Some("root"));
    assert_eq!(deployments_of(cases[3].1)[&web].container.labels["from"], "file");
    assert!(!deployments_of(cases[4].1).contains_key(&web));
    assert!(deployments_of(cases[0].1).contains_key(&ServiceName::new("base")));
}

#[test]
fn every_row_matches_the_translation() {
    for row in table::rows() {
        let sample = SAMPLES.iter().find(|sample| sample.0 == row.key);
        let cell = &row.cluster;
        let is_seen = matches!(cell.by, AppliedBy::Revision | AppliedBy::Build)
            || cell.verdict != Verdict::Done;
        assert_eq!(is_seen, sample.is_some(), "`{}` and its sample", row.key);
        let Some(sample) = sample else { continue };
        let with = translate(&with_key(sample, true), &context());
        let without = translate(&with_key(sample, false), &context());
        match cell.by {
            AppliedBy::Revision => {
                assert!(with.revision != without.revision, "`{}` changes nothing", row.key);
            }
            AppliedBy::Build => {
                assert!(with.builds != without.builds, "`{}` changes nothing", row.key)
            }
            AppliedBy::Loader | AppliedBy::Parts | AppliedBy::Informative | AppliedBy::Objects => {}
        }
        let has_note = |translation: &Translation| {
            let notes = translation.notes.iter().chain(&translation.refusals);
            let mut notes = notes.filter(|note| note.reason == cell.reason);
            notes.any(|note| note.verdict == cell.verdict)
        };
        let is_done = cell.verdict == Verdict::Done;
        assert_eq!(has_note(&with), !is_done, "`{}`: {:?}", row.key, with.notes);
        assert!(!has_note(&without), "`{}` is noted when it is absent", row.key);
        if cell.verdict != Verdict::Refused {
            assert_eq!(with.refusals, [], "`{}`", row.key);
        }
    }
}

/// Keys that change the container, but not the call that makes it: who carries them out instead.
const NOT_IN_CREATE_REQUEST: [(&str, &str); 8] = [
    ("services.*.configs.", "files are written into the container before it starts"),
    ("services.*.secrets.uid", "the mounted file has it"),
    ("services.*.secrets.gid", "the same"),
    ("services.*.secrets.mode", "the same"),
    ("services.*.post_start", "the agent runs it in the container"),
    ("services.*.pre_start", "the agent makes containers of its own for it"),
    ("services.*.pull_policy", "the agent asks for the image"),
    ("services.*.deploy.resources.reservations.cpus", "the scheduler counts it"),
];

#[test]
fn container_keys_reach_docker() {
    let mut n_checked = 0;
    let mut missing = Vec::new();
    for sample in SAMPLES.iter().filter(|sample| sample.0.starts_with("services.*.")) {
        let row = table::row(sample.0).unwrap();
        if row.cluster.by != AppliedBy::Revision {
            continue;
        }
        let container = |is_set| {
            let revision = translate(&with_key(sample, is_set), &context()).revision;
            revision.deployments[&ServiceName::new("web")].container.clone()
        };
        let (with, without) = (container(true), container(false));
        if with == without {
            continue; // The Deployment has it: replicas, ports, names.
        }
        n_checked += 1;
        let is_excused = NOT_IN_CREATE_REQUEST.iter().any(|(key, _)| sample.0.starts_with(key));
        if (body_of(with) == body_of(without)) != is_excused {
            missing.push(sample.0);
        }
    }
    assert_eq!(missing, [""; 0]);
    assert!(n_checked > 80, "only {n_checked} keys change a container");
}
