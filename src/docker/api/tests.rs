//! Table-driven tests for the conversion to and from Docker's API.

use std::collections::{BTreeMap, HashMap};

use bollard::container::LogOutput;
use bollard::errors::Error;
use bollard::models::{ContainerInspectResponse, ContainerSummary, NetworkInspect};
use serde_json::{Value, json};

use super::containers::convert::create_body;
use super::containers::observe;
use super::error::{engine_error, or_no_image, root_cause};
use super::networks::Difference;
use super::session::{ApiVersion, select_version, versioned};
use super::testing::{RECENT_API, body, replica_request, spec};
use super::{DockerApi, files, logs, networks};
use crate::logins::{self, LoginSource};
use crate::{CreateNetwork, Engine, EngineError};
use muster_model::{
    BlockIo, ContainerSpec, ContainerState, FileSpec, Generation, Health, HealthSpec, Mount,
    MountSource, NetworkSpec, RegistryLogin, Tuning, split_reference,
};

const OLD_API: ApiVersion = ApiVersion::minor(41);

/// Checks a part of the body, identified by a JSON pointer.
#[track_caller]
fn check_part(spec: ContainerSpec, api: ApiVersion, pointer: &str, expected: Value) {
    let body = body(&replica_request(spec), api);
    assert_eq!(body.pointer(pointer).unwrap_or(&Value::Null), &expected, "{body:#}");
}

fn mounted(source: MountSource) -> ContainerSpec {
    let mount = Mount { target: "/data".to_owned(), read_only: true, source };
    ContainerSpec { mounts: vec![mount], ..spec() }
}

fn bind(path: &str, propagation: Option<&str>, create: bool) -> MountSource {
    let (path, propagation) = (path.to_owned(), propagation.map(str::to_owned));
    MountSource::Bind { path, create, propagation, recursive: None, selinux: None }
}

#[test]
fn minimal_spec_sets_only_muster_defaults() {
    let expected = json!({
        "Hostname": "web-2",
        "Tty": false,
        "OpenStdin": false,
        "Env": [],
        "Image": "web:1",
        "Labels": {
            "muster.app": "shop", "muster.service": "web", "muster.replica": "2",
            "muster.generation": "7", "muster.revision": "rev", "muster.spec": "hash",
            "muster.pre_stop": r#"{"hooks":[],"limit_ms":0}"#,
            "muster.cluster": "c1",
        },
        "HostConfig": {
            "NetworkMode": "shop_front",
            "RestartPolicy": { "Name": "no" },
            "Dns": ["10.210.1.1"],
            "Privileged": false,
            "ReadonlyRootfs": false,
        },
        "NetworkingConfig": { "EndpointsConfig": { "shop_front": {} } },
    });
    assert_eq!(body(&replica_request(spec()), OLD_API), expected);
}

#[test]
fn create_includes_all_networks_since_api_1_44() {
    let expected = json!({ "shop_front": {}, "shop_back": {} });
    check_part(spec(), RECENT_API, "/NetworkingConfig/EndpointsConfig", expected);
}

#[test]
fn empty_entrypoint_clears_the_image_entrypoint() {
    let spec = ContainerSpec { entrypoint: Some(vec![]), ..spec() };
    check_part(spec, OLD_API, "/Entrypoint", json!([""]));
}

#[test]
fn compose_labels_cannot_override_muster_labels() {
    let labels = BTreeMap::from([("muster.app".to_owned(), "other".to_owned())]);
    check_part(ContainerSpec { labels, ..spec() }, OLD_API, "/Labels/muster.app", json!("shop"));
}

#[test]
fn compose_dns_servers_take_precedence() {
    let spec = ContainerSpec { dns: vec!["192.0.2.1".to_owned()], ..spec() };
    check_part(spec, OLD_API, "/HostConfig/Dns", json!(["192.0.2.1"]));
}

#[test]
fn host_network_sets_no_dns_or_hostname() {
    let mut container =
        replica_request(ContainerSpec { network_mode: Some("host".to_owned()), ..spec() });
    container.networks.clear();
    let body = body(&container, OLD_API);
    assert_eq!(body.pointer("/HostConfig/NetworkMode"), Some(&json!("host")));
    assert_eq!(body.pointer("/HostConfig/Dns"), None);
    assert_eq!(body.pointer("/Hostname"), None);
    assert_eq!(body.pointer("/NetworkingConfig"), None);
}

#[test]
fn network_mode_is_none_without_networks() {
    let mut container = replica_request(spec());
    container.networks.clear();
    assert_eq!(body(&container, OLD_API).pointer("/HostConfig/NetworkMode"), Some(&json!("none")));
}

#[test]
fn long_service_name_is_truncated_in_the_hostname() {
    let mut container = replica_request(spec());
    container.replica.service = "a".repeat(80).as_str().into();
    let name = "a".repeat(61) + "-2";
    assert_eq!(body(&container, OLD_API).pointer("/Hostname"), Some(&json!(name)));
}

#[test]
fn health_check_durations_are_in_nanoseconds() {
    let health = HealthSpec {
        test: Some(vec!["CMD".to_owned(), "true".to_owned()]),
        interval_ms: Some(1500),
        retries: Some(4),
        start_interval_ms: Some(250),
        ..HealthSpec::default()
    };
    let old = json!({ "Test": ["CMD", "true"], "Interval": 1_500_000_000_i64, "Retries": 4 });
    let spec = ContainerSpec { health: Some(health), ..spec() };
    check_part(spec.clone(), OLD_API, "/Healthcheck", old);
    check_part(spec, RECENT_API, "/Healthcheck/StartInterval", json!(250_000_000));
}

#[test]
fn limits_are_converted_to_docker_units() {
    let mut limited = spec();
    limited.resources.cpu_limit_millis = Some(1500);
    limited.resources.memory_limit = Some(1 << 29);
    limited.resources.memory_reserved = 1 << 28;
    limited.ulimits = BTreeMap::from([("nofile".to_owned(), (10, 20))]);
    limited.stop_grace_ms = Some(1500);
    let body = body(&replica_request(limited), OLD_API);
    let part = |pointer| body.pointer(pointer).cloned().unwrap_or_default();
    assert_eq!(part("/HostConfig/NanoCpus"), json!(1_500_000_000_i64));
    assert_eq!(part("/HostConfig/Memory"), json!(1 << 29));
    assert_eq!(part("/HostConfig/MemoryReservation"), json!(1 << 28));
    assert_eq!(part("/HostConfig/Ulimits"), json!([{ "Name": "nofile", "Soft": 10, "Hard": 20 }]));
    assert_eq!(part("/StopTimeout"), json!(2));
}

#[test]
fn volume_is_mounted_by_its_docker_name() {
    let source = MountSource::Volume { name: "data".to_owned(), nocopy: true, subpath: None };
    let expected = json!([{
        "Target": "/data", "Source": "shop_data", "Type": "volume", "ReadOnly": true,
        "VolumeOptions": { "NoCopy": true },
    }]);
    check_part(mounted(source), OLD_API, "/HostConfig/Mounts", expected);
}

#[test]
fn bind_source_creation_depends_on_the_api_version() {
    let source = bind("/srv/x", Some("rshared"), true);
    let old = json!(["/srv/x:/data:ro,rshared"]);
    check_part(mounted(source.clone()), OLD_API, "/HostConfig/Binds", old);
    let new = json!([{
        "Target": "/data", "Source": "/srv/x", "Type": "bind", "ReadOnly": true,
        "BindOptions": { "Propagation": "rshared", "CreateMountpoint": true },
    }]);
    check_part(mounted(source), RECENT_API, "/HostConfig/Mounts", new);
}

#[test]
fn bind_mount_sets_selinux_and_recursive_options() {
    let bind = |recursive: Option<&str>, selinux: Option<&str>| MountSource::Bind {
        path: "/srv".to_owned(),
        create: false,
        propagation: None,
        recursive: recursive.map(str::to_owned),
        selinux: selinux.map(str::to_owned),
    };
    let labelled = json!(["/srv:/data:ro,z"]);
    for api in [OLD_API, RECENT_API] {
        check_part(mounted(bind(None, Some("z"))), api, "/HostConfig/Binds", labelled.clone());
    }
    for (word, option) in [
        ("disabled", "NonRecursive"),
        ("writable", "ReadOnlyNonRecursive"),
        ("readonly", "ReadOnlyForceRecursive"),
    ] {
        let pointer = "/HostConfig/Mounts/0/BindOptions";
        check_part(mounted(bind(Some(word), None)), RECENT_API, pointer, json!({option: true}));
    }
    let old = "a bind mount with `recursive: readonly` requires Docker API 1.44, but this host has \
               1.41";
    check_refused(mounted(bind(Some("readonly"), None)), old);
}

#[test]
fn unconfined_system_paths_are_not_masked() {
    let security_opt = vec!["systempaths=unconfined".to_owned(), "label=disable".to_owned()];
    let open = ContainerSpec { security_opt, ..spec() };
    check_part(open.clone(), RECENT_API, "/HostConfig/SecurityOpt", json!(["label=disable"]));
    check_part(open.clone(), RECENT_API, "/HostConfig/MaskedPaths", json!([]));
    check_part(open, RECENT_API, "/HostConfig/ReadonlyPaths", json!([]));
    check_part(spec(), RECENT_API, "/HostConfig/MaskedPaths", Value::Null);
}

#[test]
fn tmpfs_mount_sets_size_and_mode() {
    let source = MountSource::Tmpfs { size: Some(4096), mode: Some(0o700), options: vec![] };
    let expected = json!([{
        "Target": "/data", "Type": "tmpfs", "ReadOnly": true,
        "TmpfsOptions": { "SizeBytes": 4096, "Mode": 448 },
    }]);
    check_part(mounted(source), OLD_API, "/HostConfig/Mounts", expected);
}

#[track_caller]
fn check_refused(spec: ContainerSpec, expected: &str) {
    match create_body(&replica_request(spec), OLD_API) {
        Err(EngineError::Refused { status: 400, detail, .. }) => assert_eq!(detail, expected),
        other => panic!("{other:?}"),
    }
}

#[test]
fn invalid_mount_is_rejected_with_the_reason() {
    let volume = |name: &str, subpath: Option<&str>| MountSource::Volume {
        name: name.to_owned(),
        nocopy: false,
        subpath: subpath.map(str::to_owned),
    };
    check_refused(
        mounted(volume("data", Some("a"))),
        "`subpath` of a volume requires Docker API 1.45, but this host has 1.41",
    );
    check_refused(mounted(volume("other", None)), "bug: the volume `other` has no Docker name");
    check_refused(
        mounted(bind("/a:b", None, true)),
        "cannot create and mount a folder with a colon in its path: `/a:b`",
    );
    check_refused(mounted(bind("/a", Some("odd"), false)), "unknown bind propagation `odd`");
}

fn file(target: &str) -> FileSpec {
    FileSpec {
        target: target.to_owned(),
        content: "aGk=".to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o400,
        secret: false,
        external: None,
        mount: None,
    }
}

/// Checks where files are extracted (`place: file …`), and which folders become volumes.
#[track_caller]
fn check_uploads(
    read_only: bool,
    mounts: &[(&str, MountSource)],
    targets: &[&str],
    expected: &str,
) {
    let mounts = mounts.iter().map(|(target, source)| Mount {
        target: (*target).to_owned(),
        read_only: false,
        source: source.clone(),
    });
    let spec = ContainerSpec {
        read_only,
        mounts: mounts.collect(),
        files: targets.iter().map(|target| file(target)).collect(),
        ..spec()
    };
    let actual = match files::volume_folders(&spec) {
        Err(reason) => reason,
        Ok(volumes) => {
            let uploads: Vec<_> = files::uploads(&spec).unwrap().iter().map(show).collect();
            format!("{} | {}", Vec::from_iter(volumes).join(" "), uploads.join(", "))
        }
    };
    assert_eq!(actual, expected);
}

fn show(upload: &files::Upload<'_>) -> String {
    let names: Vec<_> = upload.files.iter().map(|file| file.target.as_str()).collect();
    format!("{}: {}", upload.target, names.join(" "))
}

#[test]
fn files_are_uploaded_to_the_innermost_mount() {
    let tmpfs = MountSource::Tmpfs { size: None, mode: None, options: vec![] };
    let (a, b) = ("/run/secrets/a", "/run/secrets/b/c");
    check_uploads(false, &[], &[a, "/top"], " | /: /run/secrets/a /top");
    let expected = "/run/secrets | /run/secrets: /run/secrets/a /run/secrets/b/c";
    check_uploads(true, &[], &[a, b], expected);
    let expected = "cannot copy the file `/top` directly into a read-only root";
    check_uploads(true, &[], &["/top"], expected);
    let expected = "/run/secrets | /run/secrets: /run/secrets/a";
    check_uploads(false, &[("/run", tmpfs.clone())], &[a], expected);
    let expected = "cannot copy the file `/run/secrets/a` directly into a tmpfs mount";
    check_uploads(false, &[("/run/secrets", tmpfs)], &[a], expected);
    check_uploads(true, &[("/run", MountSource::Anonymous)], &[a], " | /run: /run/secrets/a");
    check_uploads(false, &[("/runner", MountSource::Anonymous)], &[a], " | /: /run/secrets/a");
}

#[test]
fn archive_contains_files_and_missing_folders() {
    let spec = ContainerSpec { files: vec![file("/run/secrets/a")], ..spec() };
    let uploads = files::uploads(&spec).unwrap();
    let folders = uploads[0].folders();
    assert_eq!(Vec::from_iter(&folders), ["/run", "/run/secrets"]);
    let bytes = uploads[0].archive(&["/run/secrets".to_owned()].into()).unwrap();
    let mut archive = tar::Archive::new(bytes.as_slice());
    let entries: Vec<_> = archive
        .entries()
        .unwrap()
        .map(|entry| {
            let entry = entry.unwrap();
            let path = entry.path().unwrap().display().to_string();
            (path, entry.header().mode().unwrap(), entry.size())
        })
        .collect();
    let expected = [("run/secrets/", 0o755, 0), ("run/secrets/a", 0o400, 2)];
    assert_eq!(entries, expected.map(|(path, mode, size)| (path.to_owned(), mode, size)));
}

fn front_network(internal: bool, bridge: &str) -> CreateNetwork {
    CreateNetwork {
        app: "shop".to_owned(),
        key: "front".to_owned(),
        spec: NetworkSpec { name: "shop_front".to_owned(), internal, ..NetworkSpec::default() },
        subnet: "10.210.1.32/27".parse().unwrap(),
        bridge: bridge.to_owned(),
        beside: false,
    }
}

#[test]
fn network_is_a_bridge_without_masquerading() {
    let network = front_network(true, "ms-1");
    let mut expected = json!({
        "Name": "shop_front",
        "Driver": "bridge",
        "Internal": false,
        "IPAM": {
            "Driver": "default",
            "Config": [{ "Subnet": "10.210.1.32/27", "Gateway": "10.210.1.33" }],
        },
        "Options": {
            "com.docker.network.bridge.name": "ms-1",
            "com.docker.network.bridge.enable_ip_masquerade": "false",
        },
        "Labels": { "muster.app": "shop", "muster.key": "front" },
    });
    let request = |minor| {
        let request = networks::create_request(&network, ApiVersion::minor(minor));
        serde_json::to_value(request).unwrap()
    };
    assert_eq!(request(41), expected);
    assert_eq!(request(47), expected);
    // Engine 28 drops routed packets unless the network has a special option.
    expected["Options"]["com.docker.network.bridge.gateway_mode_ipv4"] = json!("nat-unprotected");
    assert_eq!(request(48), expected);
}

/// Checks how a network created by engine `before` differs from the requirements of engine `now`.
#[track_caller]
fn check_after_upgrade(internal: bool, before: u16, now: u16, expected: Difference) {
    let network = front_network(internal, "mst-1");
    let mut create = networks::create_request(&network, ApiVersion::minor(before));
    // Version 0.2.0 passed this on to engines before 25.
    create.internal = Some(internal && before < 44);
    let found: NetworkInspect =
        serde_json::from_value(serde_json::to_value(create).unwrap()).unwrap();
    let request = networks::request_like(&found, ApiVersion::minor(now));
    assert_eq!(networks::difference(&found, &request), expected, "{before} to {now}");
    let again = serde_json::from_value(serde_json::to_value(&request).unwrap()).unwrap();
    assert_eq!(networks::difference(&again, &request), Difference::None, "{before} to {now}");
}

#[test]
fn network_is_replaced_when_an_engine_upgrade_changes_options() {
    check_after_upgrade(false, 41, 41, Difference::None);
    check_after_upgrade(false, 41, 47, Difference::None);
    check_after_upgrade(false, 41, 48, Difference::Options);
    check_after_upgrade(true, 41, 41, Difference::Options);
    check_after_upgrade(true, 41, 44, Difference::Options);
    check_after_upgrade(true, 48, 41, Difference::None);
}

#[track_caller]
fn check_negotiated(minimum: &str, maximum: &str, expected: Option<&str>) {
    let agreed = select_version(minimum, maximum).ok().map(|version| version.to_string());
    assert_eq!(agreed.as_deref(), expected);
}

#[test]
fn negotiation_picks_the_newest_common_version() {
    check_negotiated("1.12", "1.41", Some("1.41"));
    check_negotiated("1.44", "1.52", Some("1.52"));
    check_negotiated("1.44", "1.60", Some("1.53"));
    check_negotiated("", "1.41", Some("1.41"));
    check_negotiated("1.12", "1.40", None);
    check_negotiated("1.54", "1.60", None);
    check_negotiated("1.12", "", None);
}

#[test]
fn path_is_prefixed_with_the_api_version() {
    let uri = "unix://2f746d70/containers/json?all=true".parse().unwrap();
    let versioned = versioned(&uri, OLD_API).unwrap().to_string();
    assert_eq!(versioned, "unix://2f746d70/v1.41/containers/json?all=true");
}

#[test]
fn docker_error_is_trimmed_to_the_root_cause() {
    let no_program = "exec: \"nosuch\": executable file not found in $PATH";
    for message in [
        "OCI runtime create failed: container_linux.go:380: starting container process caused: \
         exec: \"nosuch\": executable file not found in $PATH: unknown",
        "failed to create task for container: failed to create shim task: OCI runtime create \
         failed: runc create failed: unable to start container process: exec: \"nosuch\": \
         executable file not found in $PATH: unknown",
        "failed to create task for container: failed to create shim task: OCI runtime create \
         failed: runc create failed: unable to start container process: error during container \
         init: exec: \"nosuch\": executable file not found in $PATH",
    ] {
        assert_eq!(root_cause(message), no_program);
    }
    assert_eq!(root_cause("No such container: x.\nmore"), "No such container: x");
    assert_eq!(root_cause(&"ä".repeat(300)), "ä".repeat(200));
    assert_eq!(root_cause(""), "");
}

#[track_caller]
fn check_error(error: Error, expected: &str) {
    let error = or_no_image(engine_error("/sock", "do it", error), "web:1");
    let kind = match error {
        EngineError::Unreachable { detail, .. } => format!("unreachable: {detail}"),
        EngineError::TimedOut { .. } => "timed out".to_owned(),
        EngineError::NoImage { detail, .. } => format!("no image: {detail}"),
        EngineError::Refused { status, detail, .. } => format!("refused {status}: {detail}"),
        EngineError::Denied { registry, .. } => format!("denied by {registry}"),
        EngineError::Version { found, .. } => format!("version: {found}"),
    };
    assert_eq!(kind, expected);
}

fn error_response(status_code: u16, message: &str) -> Error {
    Error::DockerResponseServerError { status_code, message: message.to_owned() }
}

#[test]
fn errors_are_classified() {
    check_error(error_response(404, "No such image: web:1"), "no image: No such image: web:1");
    check_error(error_response(404, "No such container: x"), "refused 404: No such container: x");
    check_error(error_response(409, "Conflict"), "refused 409: Conflict");
    let unknown = "manifest for web:1 not found: manifest unknown: manifest unknown";
    check_error(error_response(404, unknown), &format!("no image: {unknown}"));
    let denied =
        "pull access denied for web, repository does not exist or may require 'docker login'";
    check_error(
        Error::DockerStreamError { error: denied.to_owned() },
        &format!("no image: {denied}"),
    );
    let offline =
        "Get \"https://registry.example/v2/\": dial tcp: lookup registry.example: no such host";
    check_error(error_response(500, offline), &format!("refused 500: {offline}"));
    let too_old = "client version 1.41 is too old. Minimum supported API version is 1.44";
    check_error(error_response(400, too_old), &format!("version: {too_old}"));
    let gone = std::io::Error::from(std::io::ErrorKind::ConnectionReset);
    check_error(Error::IOError { err: gone }, "unreachable: connection reset");
    check_error(
        Error::SocketNotFoundError("/sock".to_owned()),
        "unreachable: the socket does not exist",
    );
}

#[tokio::test]
async fn missing_socket_is_reported_as_unreachable_on_first_use() {
    let folder = tempfile::tempdir().unwrap();
    let address = format!("unix://{}/none.sock", folder.path().display());
    let engine = DockerApi::connect(&address).unwrap();
    let error = engine.containers().await.unwrap_err();
    assert!(matches!(error, EngineError::Unreachable { .. }), "{error:?}");
    assert!(DockerApi::connect("tcp://127.0.0.1:2375").is_err());
}

#[test]
fn untagged_reference_defaults_to_latest() {
    assert_eq!(split_reference("web"), ("web", "latest"));
    assert_eq!(split_reference("web:1"), ("web", "1"));
    assert_eq!(split_reference("localhost:5000/web"), ("localhost:5000/web", "latest"));
    assert_eq!(split_reference("localhost:5000/web:1"), ("localhost:5000/web", "1"));
    assert_eq!(split_reference("web:1@sha256:ab"), ("web", "sha256:ab"));
    assert_eq!(split_reference("web@sha256:ab"), ("web", "sha256:ab"));
}

#[test]
fn logins_are_found_by_registry() {
    let config = json!({ "auths": {
        "https://index.docker.io/v1/": { "auth": "aHViOnB3" },
        "registry.example:5000": { "auth": "bWU6cDp3" },
        "bad.example": { "auth": "*" },
        "helped.example": {},
    }, "credHelpers": { "helped.example": "ecr-login" } });
    let lookup = |registry| logins::lookup(&config.to_string(), registry);
    let login = |registry: &str, username: &str, password: &str| RegistryLogin {
        registry: registry.to_owned(),
        username: username.to_owned(),
        password: password.to_owned(),
        identity_token: None,
    };
    assert_eq!(lookup("docker.io"), Ok(LoginSource::Inline(login("docker.io", "hub", "pw"))));
    let expected = LoginSource::Inline(login("registry.example:5000", "me", "p:w"));
    assert_eq!(lookup("registry.example:5000"), Ok(expected));
    assert_eq!(lookup("other.example"), Ok(LoginSource::Missing));
    assert_eq!(lookup("helped.example"), Ok(LoginSource::Helper("ecr-login".to_owned())));
    let message = "`auth` of `bad.example` in Docker's config.json is not valid base64";
    assert_eq!(lookup("bad.example"), Err(message.to_owned()));
    // With a keychain, `docker login` leaves an empty entry.
    let kept = json!({ "auths": { "ghcr.io": {} }, "credsStore": "pass" }).to_string();
    assert_eq!(logins::lookup(&kept, "ghcr.io"), Ok(LoginSource::Helper("pass".to_owned())));
}

fn inspected(state: Value) -> ContainerInspectResponse {
    serde_json::from_value(json!({
        "Id": "abc", "Name": "/shop-web-2", "State": state,
        "Config": { "Image": "web:1", "Labels": {
            "muster.app": "shop", "muster.service": "web", "muster.replica": "2",
            "muster.generation": "7", "muster.spec": "hash",
        } },
        "NetworkSettings": { "Networks": {
            "shop_front": { "IPAddress": "10.210.1.34" }, "shop_back": { "IPAddress": "" },
        } },
    }))
    .unwrap()
}

#[track_caller]
fn check_state(state: Value, expected: (ContainerState, Health)) {
    let found = observe::container(inspected(state)).unwrap();
    assert_eq!((found.state, found.health), expected);
}

#[test]
fn state_and_health_are_parsed() {
    use ContainerState::{Changing, Created, Dead, Exited, Running};
    let healthy = json!({ "Status": "running", "Health": { "Status": "healthy" } });
    check_state(healthy, (Running, Health::Healthy));
    let starting = json!({ "Status": "running", "Health": { "Status": "starting" } });
    check_state(starting, (Running, Health::Starting));
    check_state(json!({ "Status": "created" }), (Created, Health::None));
    check_state(json!({ "Status": "removing" }), (Changing, Health::None));
    check_state(json!({ "Status": "dead" }), (Dead, Health::None));
    let killed = json!({ "Status": "exited", "ExitCode": 137, "OOMKilled": true });
    check_state(killed, (Exited { code: 137, oom_killed: true }, Health::None));
}

#[test]
fn labels_and_addresses_are_parsed() {
    let found = observe::container(inspected(json!({ "Status": "running" }))).unwrap();
    assert_eq!(
        (found.name.as_str(), found.replica.to_string().as_str()),
        ("shop-web-2", "shop/web/2")
    );
    assert_eq!((found.generation, found.spec_hash.as_str()), (Generation(7), "hash"));
    let address = "10.210.1.34".parse().unwrap();
    assert_eq!(found.addresses, BTreeMap::from([("shop_front".to_owned(), address)]));
    let labels = HashMap::from([("muster.generation".to_owned(), "x".to_owned())]);
    assert!(observe::generation(&labels).is_err());
    assert!(observe::replica(&labels).is_err());
}

fn summary(state: &str, status: &str, address: &str) -> ContainerSummary {
    serde_json::from_value(json!({
        "Id": "abc", "Names": ["/shop-web-2"], "State": state, "Status": status,
        "NetworkSettings": { "Networks": { "shop_front": { "IPAddress": address } } },
    }))
    .unwrap()
}

#[test]
fn listed_state_detects_all_changes_except_uptime() {
    let listed = |status, address| observe::listed_state(&summary("running", status, address));
    let before = listed("Up 5 seconds (healthy)", "10.0.0.2");
    assert!(before.is_some());
    assert_eq!(before, listed("Up 6 minutes (healthy)", "10.0.0.2"));
    assert_ne!(before, listed("Up 6 minutes (unhealthy)", "10.0.0.2"));
    assert_ne!(before, listed("Up 5 seconds (healthy)", "10.0.0.3"));
    assert_eq!(observe::listed_state(&summary("exited", "Exited (0) 1 second ago", "")), None);
}

#[test]
fn health_check_exec_events_are_ignored() {
    let changes = ["start", "die", "health_status: healthy", "destroy", "remove", "oom"];
    assert!(changes.into_iter().all(logs::is_change));
    let passing = ["exec_create: true", "exec_start: true", "exec_die", "exec_died", "attach"];
    assert!(!passing.into_iter().any(logs::is_change));
}

#[test]
fn uncommon_settings_are_sent_if_the_engine_supports_them() {
    let block_io = BlockIo {
        weight_device: vec![("/dev/a".to_owned(), 400)],
        read_bps: vec![("/dev/b".to_owned(), 1024)],
        ..BlockIo::default()
    };
    let annotations = BTreeMap::from([("a".to_owned(), "b".to_owned())]);
    let tuning = Tuning {
        annotations,
        cgroup: Some("host".to_owned()),
        cpuset: Some("0,1".to_owned()),
        memory_swap: Some(-1),
        block_io,
        ..Tuning::default()
    };
    let spec = ContainerSpec { tuning, ..spec() };
    let old = body(&replica_request(spec.clone()), OLD_API);
    let part = |pointer: &str| old.pointer(pointer).cloned().unwrap_or(Value::Null);
    assert_eq!(part("/HostConfig/Annotations"), Value::Null);
    assert_eq!(part("/HostConfig/CgroupnsMode"), json!("host"));
    assert_eq!(part("/HostConfig/CpusetCpus"), json!("0,1"));
    assert_eq!(part("/HostConfig/MemorySwap"), json!(-1));
    let weights = json!([{ "Path": "/dev/a", "Weight": 400 }]);
    assert_eq!(part("/HostConfig/BlkioWeightDevice"), weights);
    let rates = json!([{ "Path": "/dev/b", "Rate": 1024 }]);
    assert_eq!(part("/HostConfig/BlkioDeviceReadBps"), rates);
    check_part(spec, RECENT_API, "/HostConfig/Annotations", json!({ "a": "b" }));
}

#[test]
fn tmpfs_with_options_uses_the_legacy_format() {
    let options = vec!["exec".to_owned(), "uid=5".to_owned()];
    let source = MountSource::Tmpfs { size: Some(4096), mode: Some(0o1777), options };
    let expected = json!({ "/data": "exec,uid=5,ro,size=4096,mode=1777" });
    check_part(mounted(source.clone()), OLD_API, "/HostConfig/Tmpfs", expected);
    check_part(mounted(source), OLD_API, "/HostConfig/Mounts", Value::Null);
}

#[test]
fn timestamps_are_stripped_from_full_and_partial_lines() {
    let time = "2026-12-22T19:48:30.123456789Z";
    let part = "x".repeat(16 * 1024);
    let long = format!("{time} {part}{time} {part}{time} end\n");
    let cases = [
        (format!("{time} hello\n"), time, "hello\n".to_owned()),
        (format!("{time} \n"), time, "\n".to_owned()),
        (long, time, format!("{part}{part}end\n")),
        (format!("{time} {part}end\n"), time, format!("{part}end\n")),
        ("hello\n".to_owned(), "", "hello\n".to_owned()),
    ];
    for (sent, time, bytes) in cases {
        let output = LogOutput::Console { message: sent.clone().into() };
        let chunk = logs::chunk(output, true);
        assert_eq!((chunk.time.as_str(), &chunk.bytes[..]), (time, bytes.as_bytes()));
        let output = LogOutput::StdErr { message: sent.clone().into() };
        assert_eq!(logs::chunk(output, false).bytes, sent.as_bytes(), "nobody asked for times");
    }
}
