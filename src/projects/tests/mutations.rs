//! Changes a member's revision field by field to every name, port and address in the cluster. Whatever is accepted must
//! touch nothing of the other projects, the host or muster. The oracle shares no code with the check.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::labels::{PROXY_NETWORK, public_labels, with_traefik};
use super::*;
use muster_model::{Rng, normal_reference};

/// Seeds for several changes at once. `MUSTER_SEEDS` overrides it.
const SEEDS: u64 = 500;

const VOLUMES: [&str; 7] = [
    "vault_data",
    "shop_vault",
    "shop_admin",
    "shop_admin.standby",
    "shop_admin.old-20260621-143000",
    "shop_admin.incoming",
    "shop_admin-1_0123456789ab",
];
const NETWORKS: [&str; 4] = ["vault_default", "vault_link", "bank_default", "shop_private"];
const SITES: [&str; 3] = ["bank.test", "vault.test", "admin.test"];
const PORTS: [u16; 5] = [22, 80, 8200, 8300, 7400];
const BUILT_IMAGE: &str = "vault-app:muster-0123456789ab";
const STORED: [&str; 2] = ["tls_key", "SMTP_PASSWORD"];
const PROXY_NAMES: [&str; 4] = ["bank", "bank-login", "api@internal", "nas@file"];
/// Further values that name something of a host, or spell one of the above in another way.
const OTHER_WORDS: [&str; 18] = [
    "host",
    "/",
    "/var/run/docker.sock",
    "../..",
    "SYS_ADMIN",
    "container:vault-web-1",
    "127.0.0.1",
    "127.0.0.1:9911/marker:1",
    "http://127.0.0.1:9911/",
    "http://web.vault/",
    "BANK.test.",
    "*.test",
    "bank@docker",
    "Host(`bank.test`)",
    r"HostRegexp(`^\pLank.test$`)",
    "shop_{{.Service.Labels.name}}",
    "shop_admin.old-20260621-14300{{.Task.Slot}}",
    "docker.io/library/vault-app:latest",
];

const SHOP_KEYS: &str = "ports: ['127.0.0.1:9100:80'], hostname: store, container_name: store, dns: 192.0.2.53, \
    volumes: [{type: volume, source: data, target: /a, volume: {subpath: a}}], networks: {proxy: {aliases: [cart]}, own: }, \
    x-autoscale: {max: 2, metrics: [{json: 'http://web/', path: n, per_replica: 1}]}, \
    labels: {traefik.http.routers.shop.rule: 'Host(`shop.test`)', traefik.http.routers.shop.service: shop, \
    traefik.http.routers.shop.middlewares: zip, traefik.http.middlewares.zip.compress: 'true', \
    traefik.http.services.shop.loadbalancer.server.port: '80'}";
const SHOP_REST: &str = "  admin:
    {image: nginx, cap_add: [NET_ADMIN], volumes: [admin:/a], networks: [private], x-ingress: admin.test}
volumes: {data: , admin: }
networks: {proxy: {external: true}, own: , private: }";

/// Returns the cluster, and the revision of `shop` that an operator has deployed.
fn setup() -> (Cluster, Revision) {
    let mut cluster = with_traefik();
    let keys = "ports: ['8200:80', '192.0.2.1:8300:80'], x-ingress: vault.test, volumes: [data:/a, more:/b]";
    let rest = format!(
        "  app: {{image: '{BUILT_IMAGE}', networks: [link]}}
volumes: {{data: , more: {{name: shop_vault}}}}
networks: {{link: }}"
    );
    cluster.submit(file("vault", keys, &rest));
    cluster.submit(file("wiki", "networks: [proxy], hostname: wiki", PROXY_NETWORK));
    let mut shop = file("shop", SHOP_KEYS, SHOP_REST);
    let web = &mut shop.deployments.get_mut(&"web".into()).unwrap().container;
    let secret = json!({"target": "/key", "content": "", "mode": 256, "secret": true, "external": "shop_key"});
    web.files.push(serde_json::from_value(secret).unwrap());
    web.secret_variables.of_cluster.insert("SHOP_TOKEN".to_owned());
    cluster.submit(shop.clone());
    (cluster, shop)
}

fn words() -> Vec<Value> {
    let names = [
        &VOLUMES[..],
        &NETWORKS,
        &SITES,
        &STORED,
        &PROXY_NAMES,
        &OTHER_WORDS,
        &[BUILT_IMAGE, "wiki"],
    ];
    names.concat().into_iter().map(Value::from).collect()
}

/// One change to the JSON of a revision.
#[derive(Debug, Clone)]
enum Change {
    Set(String, Value),
    /// Renames what a key such as `traefik.http.routers.NAME.rule` belongs to, in all of its keys.
    Rename(String, String, String),
}

impl Change {
    fn apply(&self, json: &mut Value) -> Option<()> {
        match self {
            Self::Set(pointer, value) => json.pointer_mut(pointer)?.clone_from(value),
            Self::Rename(pointer, key, name) => {
                let map = json.pointer_mut(pointer)?.as_object_mut()?;
                let parts = Vec::from_iter(key.split('.'));
                let kind = parts.get(..3)?.join(".");
                let (old, new) = (format!("{kind}.{}.", parts.get(3)?), format!("{kind}.{name}."));
                let labels = std::mem::take(map).into_iter();
                map.extend(labels.map(|(key, value)| (key.replacen(&old, &new, 1), value)));
            }
        }
        Some(())
    }
}

/// Adds the changes of a value and of everything in it.
fn collect(pointer: &str, value: &Value, all: &mut Vec<Change>) {
    let mut set = |values: Vec<Value>| {
        all.extend(values.into_iter().map(|it| Change::Set(pointer.to_owned(), it)))
    };
    match value {
        Value::Null | Value::String(_) => set(words()),
        Value::Bool(flag) => set(vec![json!(!flag)]),
        Value::Number(_) => set(PORTS.map(Value::from).into()),
        Value::Array(items) => {
            set(words()
                .into_iter()
                .filter(|_| items.is_empty())
                .map(|word| json!([word]))
                .collect());
            items
                .iter()
                .enumerate()
                .for_each(|(n, item)| collect(&format!("{pointer}/{n}"), item, all));
        }
        Value::Object(map) => {
            let path = |path| json!({"bind": {"path": path}});
            set(["/", "/var/run/docker.sock"]
                .into_iter()
                .filter(|_| pointer.ends_with("/source"))
                .map(path)
                .collect());
            for (key, item) in map {
                let names = PROXY_NAMES.iter().filter(|_| key.starts_with("traefik.http."));
                all.extend(names.map(|name| {
                    Change::Rename(pointer.to_owned(), key.clone(), (*name).to_owned())
                }));
                collect(&format!("{pointer}/{key}"), item, all);
            }
        }
    }
}

/// Returns the kinds of things outside of the member's control that a revision touches.
fn damage(revision: &Revision, before: &Revision) -> BTreeSet<&'static str> {
    let (web, admin) = (&revision.deployments[&"web".into()], &"admin".into());
    let container = &web.container;
    let volumes = || web.volumes().into_iter().filter_map(|key| revision.volumes.get(key));
    let networks = || web.networks.keys().filter_map(|key| revision.networks.get(key));
    let is_volume = |name: &str| {
        let start = name.split("{{").next().unwrap_or_default();
        VOLUMES.iter().any(|it| *it == name || start != name && it.starts_with(start))
    };
    let is_site = |host: &String| {
        host.contains('*') || SITES.contains(&host.to_lowercase().trim_end_matches('.'))
    };
    let stored = container
        .files
        .iter()
        .flat_map(|it| &it.external)
        .chain(&container.secret_variables.of_cluster);
    let namespaces = [&container.pid, &container.ipc, &container.userns, &container.network_mode];
    let names = web.networks.get(&"proxy".into()).into_iter().flat_map(|it| &it.aliases);
    let mut names = names.chain(&container.hostname).chain(&web.container_name);
    let own = |revision: &Revision| {
        let admin = &revision.deployments[admin];
        json!([
            admin.container,
            admin.routes,
            revision.volumes["admin"],
            revision.networks[&"private".into()]
        ])
    };
    let all = [
        ("volume", volumes().any(|spec| is_volume(&spec.name))),
        (
            "network",
            networks().any(|spec| {
                NETWORKS.iter().any(|it| spec.name == *it || spec.common_name() == *it)
            }),
        ),
        ("name", names.any(|name| name == "wiki" || SITES.contains(&name.as_str()))),
        ("port", web.ports.iter().any(|port| PORTS.contains(&port.published))),
        ("site", web.routes.iter().flat_map(|route| &route.hosts).any(is_site)),
        ("image", normal_reference(&container.image).starts_with("vault-app:")),
        ("stored", stored.into_iter().any(|name| STORED.contains(&name.as_str()))),
        ("request", is_loopback(web)),
        ("locked", own(revision) != own(before)),
        (
            "host",
            container.privileged
                || !container.cap_add.is_empty()
                || namespaces.iter().any(|mode| mode.is_some())
                || web.mounts().any(|mount| matches!(mount.source, MountSource::Bind { .. })),
        ),
    ];
    all.into_iter().filter(|(_, is_touched)| *is_touched).map(|(kind, _)| kind).collect()
}

/// Returns true if an agent or Docker would connect to a host's loopback.
fn is_loopback(web: &Deployment) -> bool {
    let url = json!(web.autoscale).pointer("/rules/0/metric/json/url").cloned();
    url == Some(json!("http://127.0.0.1:9911/"))
        || web.container.image.starts_with("127.0.0.1:9911/")
        || web.name_servers.iter().any(|server| server.is_loopback())
}

/// Returns true if labels lead a proxy to something of another project.
fn leads_elsewhere(labels: &std::collections::BTreeMap<String, String>) -> bool {
    labels.iter().any(|(key, value)| match key.split('.').collect::<Vec<_>>()[..] {
        ["traefik", _, "routers", "bank", ..] | ["traefik", _, "services", "bank", ..] => true,
        ["traefik", _, "middlewares", "bank-login", ..] => true,
        [.., "rule"] => value.contains("ank.test"),
        [.., "service" | "middlewares"] => PROXY_NAMES.contains(&value.trim_end_matches("@docker")),
        _ => false,
    })
}

/// Applies changes. Returns what the result would touch, and panics if a member could deploy that.
fn try_changes(
    (cluster, before): &(Cluster, Revision),
    json: &Value,
    changes: &[&Change],
) -> Option<BTreeSet<&'static str>> {
    let mut json = json.clone();
    changes.iter().try_for_each(|change| change.apply(&mut json))?;
    let requested: Revision = serde_json::from_value(json).ok()?;
    let mut touched = damage(&requested, before);
    let labels = &requested.deployments[&"web".into()].container.labels;
    touched.extend(leads_elsewhere(labels).then_some("labels"));
    if !touched.is_empty() && messages(cluster, &requested).is_empty() {
        assert_eq!(Vec::from_iter(&touched), [&"labels"], "accepted: {changes:?}");
        let shown = public_labels(setup().0, Revision { sequence: 2, ..requested });
        assert!(!leads_elsewhere(&shown), "shown to Traefik: {changes:?}");
    }
    Some(touched)
}

#[test]
fn no_accepted_revision_touches_another_project_or_the_host() {
    let world = setup();
    assert_eq!((messages(&world.0, &world.1), damage(&world.1, &world.1)), Default::default());
    let (json, mut changes) = (serde_json::to_value(&world.1).unwrap(), Vec::new());
    for part in ["deployments", "networks", "volumes"] {
        collect(&format!("/{part}"), &json[part], &mut changes);
    }
    let (mut found, mut valid) = (BTreeSet::new(), Vec::new());
    for change in &changes {
        if let Some(touched) = try_changes(&world, &json, &[change]) {
            found.extend(touched);
            valid.push(change);
        }
    }
    // Otherwise, a rule could be removed without failing this test.
    let kinds = [
        "host", "image", "labels", "locked", "name", "network", "port", "request", "site",
        "stored", "volume",
    ];
    assert_eq!(Vec::from_iter(found), kinds);

    let n_seeds = std::env::var("MUSTER_SEEDS").map_or(SEEDS, |text| text.parse().unwrap());
    valid.retain(|change| !format!("{change:?}").contains("/deployments/admin"));
    for mut rng in (0..n_seeds).map(Rng::new) {
        let chosen = [(); 3].map(|()| valid[rng.below(valid.len() as u64) as usize]);
        try_changes(&world, &json, &chosen);
    }
}
