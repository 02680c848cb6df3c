//! What members may deploy, from Compose files.

mod labels;
mod mutations;
mod owners;

use crate::complete::limit_sockets;
use crate::owners::Owners;
use crate::requests::{check_console, check_run};
use crate::sharing::Sharing;
use crate::violations;
use muster_compose::{LoadOptions, load};
use muster_logic::testing::{Cluster, app, bind};
use muster_model::{
    Deployment, Extras, FileSpec, MountSource, Revision, SealedRevision, StoredChange, StoredInfo,
    Variant, WallSeconds,
};
use muster_translate::{Context, translate};

/// Translates a file whose service `web` has `keys`, followed by `rest` at the top level.
fn file(app: &str, keys: &str, rest: &str) -> Revision {
    let text = format!("name: {app}\nservices:\n  web: {{image: nginx, {keys}}}\n{rest}\n");
    let options = LoadOptions {
        files: vec!["-".into()],
        stdin: Some(text.into()),
        working_directory: env!("CARGO_MANIFEST_DIR").into(),
        ..LoadOptions::default()
    };
    let loaded = load(&options).unwrap_or_else(|failed| panic!("{failed}"));
    let context =
        Context { host: "h1".into(), remote: false, command: "up".into(), at: WallSeconds(0) };
    Revision { sequence: 1, ..translate(&loaded.project, &context).revision }
}

/// Returns a cluster with other projects, some of whose names start with `shop`.
fn shared() -> Cluster {
    let mut cluster = Cluster::new(1);
    let keys =
        "ports: ['8080:80'], x-ingress: blog.example.org, container_name: db, volumes: [data:/a]";
    cluster.submit(file("blog", keys, "volumes: {data: {name: shop_taken}}"));
    cluster.submit(file("shop_eu", "x-ingress: '*.eu.example.org'", ""));
    cluster.submit(file("shop-api", "", ""));
    cluster
}

/// Stores what an agent does before it accepts a member's revision of `shop`.
fn record_sharing(cluster: &mut Cluster) {
    let Some(record) = Sharing::due(&cluster.state, &app()) else { return };
    let json = serde_json::to_vec(&record).unwrap();
    let info = StoredInfo { size: json.len() as u64, ..StoredInfo::default() };
    let file = Some((info, data_encoding::BASE64.encode(&json)));
    cluster.state.store(&StoredChange { name: Sharing::stored_name(&app()), file });
}

fn messages(cluster: &Cluster, requested: &Revision) -> Vec<String> {
    let from = cluster.state.winner(&app()).map(SealedRevision::id);
    violations(&cluster.state, requested, from).into_iter().map(|refusal| refusal.message).collect()
}

/// Checks that exactly one refusal is returned and contains `message`, or none if `message` is empty.
#[track_caller]
fn check(cluster: &Cluster, keys: &str, rest: &str, message: &str) {
    let found = messages(cluster, &file("shop", keys, rest));
    assert_eq!(found.len(), usize::from(!message.is_empty()), "{keys} {rest}: {found:?}");
    assert!(found.iter().all(|one| one.contains(message)), "{keys} {rest}: {found:?}");
}

/// Like [`check`], but allows further refusals.
#[track_caller]
fn check_any(cluster: &Cluster, requested: &Revision, message: &str) {
    let found = messages(cluster, requested).join("\n");
    assert!(found.contains(message), "{message}: {found}");
    assert_eq!(found.is_empty(), message.is_empty(), "{found}");
}

#[test]
fn ordinary_file_is_accepted() {
    let keys = "ports: ['8081:80'], x-ingress: shop.example.org, volumes: [data:/data, /cache], \
                tmpfs: [/tmp], cap_drop: [ALL], security_opt: ['no-new-privileges:true'], \
                logging: {driver: local}, container_name: front, networks: [back], \
                ulimits: {nofile: 4096}, sysctls: {net.core.somaxconn: 1024}";
    check(&shared(), keys, "  api: {image: nginx}\nvolumes: {data: }\nnetworks: {back: }", "");
}

#[test]
fn members_only_get_a_docker_socket_for_their_project() {
    let cluster = shared();
    let mount = "volumes: ['/var/run/docker.sock:/s']";
    for (mode, message) in [("read-only", ""), ("cluster", "host path"), ("host", "host path")] {
        let mut requested = file("shop", &format!("{mount}, x-docker-api: {mode}"), "");
        limit_sockets(&cluster.state, &mut requested, true);
        check_any(&cluster, &requested, message);
    }
    for label in ["cluster:/s", "read-only:/s"] {
        let keys = format!("labels: {{muster.docker-api: '{label}'}}");
        check(&cluster, &keys, "", "shows other apps");
    }
}

#[test]
fn access_to_the_host_is_refused() {
    let cluster = shared();
    for (keys, message) in [
        ("privileged: true", "service `web` with `privileged: true`"),
        ("cap_add: [SYS_ADMIN]", "`cap_add: SYS_ADMIN`"),
        ("devices: ['/dev/sda:/dev/sda']", "the device `/dev/sda`"),
        ("device_cgroup_rules: ['b *:* rwm']", "`device_cgroup_rules`"),
        ("volumes: ['/var/run/docker.sock:/s']", "the host path `/var/run/docker.sock`"),
        ("volumes: ['/:/host:ro']", "the host path `/`"),
        ("network_mode: host", "`network_mode: host`"),
        ("pid: host", "`pid: host`"),
        ("ipc: host", "`ipc: host`"),
        ("uts: host", "`uts: host`"),
        ("userns_mode: host", "`userns_mode: host`"),
        ("cgroup: host", "`cgroup: host`"),
        ("cgroup_parent: system.slice", "`cgroup_parent: system.slice`"),
        ("runtime: other", "`runtime: other`"),
        ("security_opt: ['apparmor=unconfined']", "`security_opt: apparmor=unconfined`"),
        ("logging: {driver: syslog}", "`logging.driver: syslog`"),
        ("oom_score_adj: -1000", "`oom_score_adj: -1000`"),
        ("ulimits: {rtprio: 99}", "`ulimits.rtprio`"),
        ("post_start: [{command: id, privileged: true}]", "a hook with `privileged: true`"),
        ("pre_start: [{command: id, privileged: true}]", "`privileged: true`"),
    ] {
        check(&cluster, keys, "", message);
    }
}

#[test]
fn resources_of_other_projects_are_refused() {
    let (cluster, mounts) = (shared(), "volumes: [data:/a]");
    for (keys, rest, message) in [
        (mounts, "volumes: {data: {external: true}}", "the external volume `data`"),
        (mounts, "volumes: {data: {name: blog_data}}", "the volume `blog_data`, whose name"),
        (mounts, "volumes: {data: {name: shop_taken}}", "the volume `shop_taken`, whose name"),
        (mounts, "volumes: {data: {name: 'shop_{{.Task.Slot}}'}}", "whose name is outside"),
        (mounts, "volumes: {data: {name: 'shop_a{{.Task.Slot}}'}}", ""),
        (mounts, "volumes: {data: {name: 'shop_a/../b'}}", "whose name is invalid"),
        (mounts, "volumes: {data: {driver_opts: {type: nfs, device: ':/x'}}}", "with the driver"),
        ("volumes: [eu_data:/a]", "volumes: {eu_data: }", "the volume `shop_eu_data`"),
        ("networks: [a]", "networks: {a: {external: true}}", "the external network `a`"),
        ("networks: [a]", "networks: {a: {name: blog_other}}", "the network `blog_other`"),
        ("secrets: [a]", "secrets: {a: {external: true}}", "the cluster's secret `a`"),
        ("configs: [a]", "configs: {a: {external: true}}", "the cluster's config `a`"),
        ("x-ingress: blog.example.org", "", "whose host name another app serves"),
        ("x-ingress: www.eu.example.org", "", "whose host name another app serves"),
        ("x-ingress: '*.example.org'", "", "the wildcard address"),
        ("ports: ['8080:80']", "", "port 8080/tcp, which another app publishes"),
        ("ports: ['443:443']", "", "the privileged port 443/tcp"),
        ("container_name: db", "", "the container name `db`"),
        ("container_name: blog-web-1", "", "the container name `blog-web-1`"),
        ("gpus: all", "", "devices for service `web`"),
        ("", "  api-web: {image: nginx}", "the service name `api-web`"),
    ] {
        check(&cluster, keys, rest, message);
    }
    let joining = file("shop", "networks: [a]", "networks: {a: {name: blog_default}}");
    check_any(&cluster, &joining, "the network `blog_default`, whose name");
}

#[test]
fn volume_cannot_alias_a_host_path() {
    let volume = "volumes: {data: {driver_opts: {type: none, o: bind, device: /etc}}}";
    let found = messages(&shared(), &file("shop", "volumes: [data:/a]", volume));
    assert!(found[0].ends_with("a volume on the host path `/etc`"), "{found:?}");
}

#[test]
fn agents_only_send_requests_to_services_of_the_app() {
    let rule = |url: &str| {
        format!(
            "x-autoscale: {{max: 3, metrics: [{{prometheus: '{url}', name: n, per_replica: 5}}]}}"
        )
    };
    check(&shared(), &rule("http://web:9090/metrics"), "", "");
    check(&shared(), &rule("http://example.org/metrics"), "", "which agents would request");
    for name in ["localhost", "127.0.0.1", "0x7f000001", "192.0.2.1"] {
        let (url, service) =
            (format!("http://{name}:9911/"), format!("  '{name}': {{image: app-a}}"));
        let auth = format!("x-ingress: {{host: a.test, forward_auth: '{url}'}}");
        for keys in [rule(&url), auth] {
            check(&shared(), &keys, &service, "which agents would request");
        }
    }
    check(&shared(), "dns: 169.254.169.254", "", "the DNS server `169.254.169.254`");
    check(&shared(), "", "  api: {image: 'localhost:5000/a'}", "the registry `localhost:5000`");
}

#[test]
fn api_only_settings_are_also_refused() {
    let stray = FileSpec {
        target: "/app/../../x".to_owned(),
        content: String::new(),
        uid: 0,
        gid: 0,
        mode: 0o644,
        secret: true,
        external: None,
        mount: Some("/app".to_owned()),
    };
    let mut requested = file("shop", "", "");
    let mut web = requested.deployments.remove(&"web".into()).unwrap();
    web.container.files.push(stray);
    web.container.labels.insert("muster.step".to_owned(), "0".to_owned());
    requested.deployments.insert("../web".into(), web);
    let found = messages(&shared(), &requested).join("\n");
    for message in ["irregular path", "reserved label `muster.step`", "service name `../web`"] {
        assert!(found.contains(message), "{found}");
    }
}

#[test]
fn locked_service_can_only_be_scaled_or_removed() {
    let (mut cluster, volumes) = (shared(), "volumes: {data: }");
    let keys = "privileged: true, volumes: [data:/a]";
    cluster.submit(file("shop", keys, volumes));
    cluster.settle();
    let with_api = |keys: &str| format!("  api: {{image: nginx, {keys}}}\n{volumes}");
    check(&cluster, &format!("{keys}, scale: 3"), &with_api(""), "");
    check(&cluster, "", "", "");
    check(&cluster, &format!("{keys}, command: sh"), volumes, "may not change service `web`");
    check(&cluster, keys, "volumes: {data: {name: shop_b}}", "may not change service `web`");
    check(&cluster, keys, &with_api("privileged: true"), "may not deploy service `api`");
    check(&cluster, keys, &with_api("network_mode: 'service:web'"), "network of service `web`");
    let shares_volume = with_api("volumes: [data:/a]");
    check(&cluster, keys, &shares_volume, "write access to the volume `shop_data`");
    let (state, web) = (&cluster.state, "web".into());
    assert!(check_console(state, &app(), &web).is_err());
    assert_eq!(check_run(state, &app(), &web, &Variant::default()), Ok(()));
    let shell = Variant { command: Some(vec!["sh".to_owned()]), ..Variant::default() };
    assert!(check_run(state, &app(), &web, &shell).is_err());
}

#[test]
fn updated_service_keeps_operator_grants() {
    let mut cluster = shared();
    let keys = "secrets: [a], networks: [a], ports: ['25:25']";
    let rest = "secrets: {a: {external: true}}\nnetworks: {a: {external: true}}";
    cluster.submit(file("shop", keys, rest));
    cluster.settle();
    check(&cluster, &format!("{keys}, command: sh"), rest, "");
    let other = "secrets: {a: {external: true, name: b}}\nnetworks: {a: {external: true}}";
    check(&cluster, keys, other, "the cluster's secret `b`");
    assert_eq!(check_console(&cluster.state, &app(), &"web".into()), Ok(()));
    let extras = Box::new(Extras { mounts: vec![bind("/etc")], ..Extras::default() });
    let run =
        check_run(&cluster.state, &app(), &"web".into(), &Variant { extras, ..<_>::default() });
    assert_eq!(run.unwrap_err().message, "members may not use a mount of the host path `/etc`");
}

#[test]
fn project_only_builds_images_under_its_own_name() {
    let (cluster, app) = (shared(), app());
    let owners = Owners::of(&cluster.state);
    assert!(owners.may_build(&app, "shop-web:1"));
    for reference in ["nginx", "blog-web:1", "shop-api-web:1", "shop-x/web:1"] {
        assert!(!owners.may_build(&app, reference), "{reference}");
    }
    assert!(owners.shares_tag(&app, "docker.io/library/nginx:latest"));
}

#[test]
fn api_only_paths_and_networks_are_refused() {
    let check_changed = |change: &dyn Fn(&mut Deployment), message: &str| {
        let keys = "volumes: [data:/a], x-health: {ready: {tcp: {port: 80}}}";
        let mut requested = file("shop", keys, "volumes: {data: }");
        change(requested.deployments.get_mut(&"web".into()).unwrap());
        check_any(&shared(), &requested, message);
    };
    for (path, message) in
        [("a/../b", ""), ("../..", "subpath"), ("a/../../b", "subpath"), ("/etc", "subpath")]
    {
        let (name, subpath) = ("data".to_owned(), Some(path.to_owned()));
        let source = MountSource::Volume { name, nocopy: false, subpath };
        check_changed(&|web| web.container.mounts[0].source = source.clone(), message);
    }
    let file = serde_json::json!({"target": "../../a", "mount": "..", "content": "", "mode": 0});
    let file: FileSpec = serde_json::from_value(file).unwrap();
    check_changed(&|web| web.container.files.push(file.clone()), "irregular path");
    check_changed(&|web| web.networks.clear(), "Docker's own network");
    check_changed(&|web| web.joins = Some("gone".into()), "Docker's own network");
    check_changed(&|web| web.container.network_mode = Some("none".into()), "without a network");
    check_changed(&|web| web.name_servers.push([127, 0, 0, 1].into()), "the DNS server");
}

/// A locked service behind an allow list and a login, and the rest of its file.
const GUARDED: (&str, &str) = (
    "cap_add: [NET_ADMIN], networks: [private], x-ingress: {host: a.test, port: 80, \
     allow: [192.0.2.0/24], forward_auth: 'http://login:80/'}",
    "  login: {image: app-a}\n  api: {image: app-b}\nnetworks: {private: {internal: true}}",
);

#[test]
fn locked_service_cannot_be_exposed() {
    let (mut cluster, (keys, rest)) = (shared(), GUARDED);
    cluster.submit(file("shop", keys, rest));
    cluster.settle();
    let locked = "may not change service `web`";
    for more in [
        "ports: ['8099:80']",
        "container_name: other",
        "restart: on-failure",
        "depends_on: [api]",
        "deploy: {mode: global}",
        "x-autoscale: {max: 3, connections: 5}",
    ] {
        check(&cluster, &format!("{keys}, {more}"), rest, locked);
    }
    check(&cluster, &keys.replace("allow: [192.0.2.0/24], ", ""), rest, locked);
    let metric = "x-autoscale: {max: 2, metrics: [{json: 'http://web/', path: n, per_replica: 1}]}";
    for (old, new, message) in [
        ("image: app-b", "image: app-c, x-ingress: b.test", ""),
        ("internal: true", "internal: false", locked),
        ("image: app-a", "image: app-c", "may not change service `login`"),
        (
            "image: app-b",
            "image: app-b, networks: [private]",
            "the network `shop_private` of service",
        ),
        (
            "image: app-b",
            "image: app-b, x-ingress: a.test/admin",
            "the host name `a.test` of service",
        ),
        ("image: app-b", "image: app-b, hostname: WEB", "the name `web` of service `web`"),
        ("image: app-b", "image: app-b, hostname: login", "`api` with the `forward_auth` requests"),
        ("image: app-b", &format!("image: app-b, {metric}"), "a URL of service `web`"),
        (
            "b}\nnetworks: {",
            "b, networks: [a]}\nnetworks: {a: {name: shop_private}, ",
            "`shop_private` of",
        ),
    ] {
        check_any(&cluster, &file("shop", keys, &rest.replace(old, new)), message);
    }
    let mut without_login = file("shop", keys, rest);
    without_login.deployments.remove(&"login".into());
    assert!(messages(&cluster, &without_login)[0].contains("may not remove `login`"));
    assert!(check_console(&cluster.state, &app(), &"login".into()).is_err());
}

#[test]
fn lock_covers_pod_schedule_and_whole_volume() {
    let mut cluster = shared();
    let mount = "volumes: [{type: volume, source: data, target: /a, volume: {subpath: public}}]";
    let rest = format!(
        "  vpn: {{image: app-a, privileged: true, network_mode: 'service:web', volumes: [data:/a]}}
  api: {{image: app-a, {mount}}}
jobs:
  clean: {{image: app-a, privileged: true, triggers: {{schedule: ['0 3 * * *']}}}}
volumes: {{data: }}"
    );
    cluster.submit(file("shop", "", &rest));
    check(&cluster, "scale: 2", &rest, "");
    check(&cluster, "ports: ['8099:80']", &rest, "may not change service `web`");
    check(&cluster, "", &rest.replace("0 3", "* *"), "may not change service `clean`");
    check(&cluster, "", &rest.replace("public", "."), "write access to the volume `shop_data`");
}

#[test]
fn external_site_targets_require_an_operator() {
    let mut cluster = shared();
    let site = |keys: &str| format!("x-ingress: {{host: a.test, {keys}}}");
    for (keys, message) in [
        ("server: 'http://192.168.1.5'", "a site for the server `192.168.1.5:80`"),
        ("middlewares: sso", "the middleware `sso@file`"),
        ("middlewares: sso@docker", "the middleware `sso@docker`"),
        ("forward_auth: 'http://web.blog/'", "the URL `http://web.blog`"),
        ("allow: lan, rate_limit: 5/s", ""),
    ] {
        check(&cluster, &site(keys), "", message);
    }
    let granted = site("server: 'http://192.168.1.5', middlewares: sso");
    cluster.submit(file("shop", &granted, ""));
    check(&cluster, &granted, "", "");
    check(&cluster, &site("server: 'http://192.168.1.5'"), "", "a site for the server");
}
