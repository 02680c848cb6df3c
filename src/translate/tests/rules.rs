//! The rules that are more than a copy, as small cases.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde_json::{Value, json};

use super::super::samples::loaded;
use super::super::*;
use super::{context, deployment_of, project, translate_app, web};
use muster_model::{
    Affinity, Canary, Concurrency, Condition, Constraint, Deployment, EndpointMode, FailureAction,
    Gang, Life, MissedFires, MountSource, NetworkName, PortMode, ProbeAction, Protocol,
    PublishedPort, Replicas, Resources, RestartPolicy, ServiceName, UpdatePolicy,
};

/// The Deployment of `web`, which must be without refusal.
#[track_caller]
fn deployment(service: Value) -> Deployment {
    let translation = translate(&web(service), &context());
    assert_eq!(translation.refusals, []);
    deployment_of(&translation, "web").clone()
}

/// Paths and verdicts of all notes and refusals, in that order.
#[track_caller]
fn verdicts(service: Value) -> Vec<String> {
    let translation = translate(&web(service), &context());
    let notes = translation.notes.iter().chain(&translation.refusals);
    notes.map(|note| format!("{} {}", note.verdict, note.path)).collect()
}

fn paths(notes: &[Note]) -> Vec<&str> {
    notes.iter().map(|note| note.path.as_str()).collect()
}

#[test]
fn foreground_settings_are_translated() {
    for (service, without_policy, silent) in [
        (json!({}), true, false),
        (json!({"restart": "no", "attach": false}), false, true),
        (json!({"deploy": {"restart_policy": {}}, "attach": true}), false, false),
        (json!({"deploy": {}}), true, false),
    ] {
        let found = translate(&web(service.clone()), &context()).foreground;
        let has = |names: &BTreeSet<ServiceName>| names.contains(&ServiceName::new("web"));
        let expected = (without_policy, silent);
        assert_eq!((has(&found.without_policy), has(&found.silent)), expected, "{service}");
    }
}

#[test]
fn timed_pull_policy_sets_an_interval() {
    for (policy, seconds) in [("daily", 86_400), ("weekly", 604_800), ("every_1d12h", 129_600)] {
        let container = deployment(json!({"pull_policy": policy})).container;
        assert_eq!(container.pull_interval().map(|it| it.as_secs()), Some(seconds));
        assert_eq!(container.pull_policy, PullPolicy::Missing);
    }
}

#[test]
fn service_inherits_the_update_rules_of_its_app() {
    let rules = |of_app: Value| {
        let mut project = web(json!({"x-update": {"after": "1h"}}));
        project.extensions.insert("x-update".to_owned(), of_app);
        let translation = translate(&project, &context());
        assert_eq!(translation.refusals, []);
        let rules = &deployment_of(&translation, "web").auto_update;
        (rules.level.map(|level| level.as_str()), rules.after_seconds, translation.notes.len())
    };
    assert_eq!(rules(json!({"level": "patch", "after": "3d"})), (Some("patch"), Some(3600), 0));
    assert_eq!(rules(json!({"parallelism": 2})), (None, Some(3600), 1), "it holds an anchor");
}

#[test]
fn restart_policy_sets_the_retry_limit() {
    let policy = |policy: Value| json!({"deploy": {"restart_policy": policy}});
    let no_limit = RestartPolicy::OnFailure { max_attempts: None };
    let three = RestartPolicy::OnFailure { max_attempts: Some(3) };
    let cases = [
        (json!({}), RestartPolicy::Always),
        (json!({"restart": "always"}), RestartPolicy::Always),
        (json!({"restart": "unless-stopped"}), RestartPolicy::Always),
        (json!({"restart": "no"}), RestartPolicy::Never),
        (json!({"restart": "on-failure"}), no_limit),
        (json!({"restart": "on-failure:3"}), three),
        (json!({"restart": "no", "deploy": {"restart_policy": {}}}), RestartPolicy::Always),
        (policy(json!({"condition": "none"})), RestartPolicy::Never),
        (policy(json!({"condition": "on-failure", "max_attempts": 3})), three),
        (policy(json!({"condition": "unless-stopped"})), RestartPolicy::Always),
        (json!({"deploy": {"mode": "replicated-job"}}), no_limit),
    ];
    for (service, expected) in cases {
        assert_eq!(deployment(service.clone()).restart, expected, "{service}");
    }
    assert_eq!(verdicts(json!({"restart": "sometimes"})), ["refused services.web.restart"]);
}

#[test]
fn job_runs_all_replicas_to_completion_with_retries() {
    let job = |mode: &str| {
        deployment(json!({"deploy": {
            "mode": mode, "replicas": 4, "restart_policy": {"max_attempts": 2},
        }}))
    };
    for (mode, replicas) in
        [("replicated-job", Replicas::Count(4)), ("global-job", Replicas::Global)]
    {
        let job = job(mode);
        assert_eq!((job.life, job.replicas), (Life::OneShot, replicas), "{mode}");
        assert_eq!(job.restart, RestartPolicy::OnFailure { max_attempts: Some(2) });
        assert_eq!((job.update.parallelism, job.update.start_first), (0, Some(false)));
        assert_eq!(verdicts(json!({"deploy": {"mode": mode}})), [""; 0], "nothing is approximated");
    }
    assert_eq!(job("replicated").life, Life::Endless);
}

#[test]
fn service_awaited_for_completion_is_a_one_shot() {
    let translation = translate_app(json!({"services": {
        "migrate": {"image": "x"},
        "web": {"image": "x", "depends_on":
            {"migrate": {"condition": "service_completed_successfully"}}},
    }}));
    let deployments = &translation.revision.deployments;
    assert_eq!(deployments[&ServiceName::new("migrate")].restart, RestartPolicy::Never);
    let web = &deployments[&ServiceName::new("web")];
    assert_eq!(web.restart, RestartPolicy::Always);
    let dependency = web.depends_on[&ServiceName::new("migrate")];
    assert_eq!(dependency.condition, Condition::CompletedSuccessfully);
}

#[test]
fn replicas_come_from_deploy_then_scale() {
    assert_eq!(deployment(json!({})).replicas, Replicas::Count(1));
    assert_eq!(deployment(json!({"scale": 2})).replicas, Replicas::Count(2));
    assert_eq!(deployment(json!({"deploy": {"replicas": 0}})).replicas, Replicas::Count(0));
    assert_eq!(deployment(json!({"deploy": {"mode": "global"}})).replicas, Replicas::Global);
    let dnsrr = deployment(json!({"deploy": {"endpoint_mode": "dnsrr"}}));
    assert_eq!(dnsrr.endpoint_mode, EndpointMode::Dnsrr);
}

#[test]
fn client_affinity_is_opt_in() {
    for (value, affinity) in [("client", Affinity::Client), ("none", Affinity::None)] {
        assert_eq!(deployment(json!({"x-affinity": value})).affinity, affinity);
    }
    assert_eq!(deployment(json!({})).affinity, Affinity::None);
    for value in [json!("clients"), json!(true), json!({"by": "client"})] {
        assert_eq!(verdicts(json!({"x-affinity": value})), ["refused services.web.x-affinity"]);
    }
}

#[test]
fn update_follows_its_config_and_rolls_back_on_failure() {
    let update = |config: Value| deployment(json!({"deploy": {"update_config": config}})).update;
    assert_eq!(update(json!({})), UpdatePolicy::default());
    assert_eq!(UpdatePolicy::default().failure_action, FailureAction::Rollback);
    let all = update(json!({
        "parallelism": 2, "delay": "3s", "order": "stop-first", "monitor": "20s",
        "max_failure_ratio": 0.3, "failure_action": "continue",
    }));
    let expected = UpdatePolicy {
        parallelism: 2,
        delay_ms: 3_000,
        start_first: Some(false),
        monitor_ms: Some(20_000),
        max_failure_ratio: 0.3,
        failure_action: FailureAction::Continue,
        canary: None,
        drain_ms: None,
    };
    assert_eq!(all, expected);
    let back = |config: Value| deployment(json!({"deploy": {"rollback_config": config}})).rollback;
    assert_eq!(back(json!({"parallelism": 0})).map(|policy| policy.parallelism), Some(0));
    assert_eq!(back(json!({"monitor": "1s"})).unwrap().failure_action, FailureAction::Pause);
    assert_eq!(deployment(json!({})).rollback, None);
    for (part, key, value) in [
        ("update_config", "order", json!("sideways")),
        ("update_config", "failure_action", json!("explode")),
        ("update_config", "max_failure_ratio", json!(1.5)),
        ("update_config", "max_failure_ratio", json!(-1)),
        ("rollback_config", "failure_action", json!("rollback")),
    ] {
        let refused = format!("refused services.web.deploy.{part}.{key}");
        assert_eq!(verdicts(json!({"deploy": {part: {key: value}}})), [refused]);
    }
}

#[test]
fn canary_is_a_count_or_a_percentage() {
    let canary = |value: Value| deployment(json!({"x-rollout": {"canary": value}})).update.canary;
    assert_eq!(canary(json!("10%")), Some(Canary::Percent(10)));
    assert_eq!(canary(json!(2)), Some(Canary::Count(2)));
    assert_eq!(canary(json!("3")), Some(Canary::Count(3)));
    let both = deployment(json!({"x-rollout": {"canary": 1, "drain": "1m30s"}})).update;
    assert_eq!((both.canary, both.drain_ms), (Some(Canary::Count(1)), Some(90_000)));
    for (value, path) in [
        (json!({"drain": "soon"}), ".drain"),
        (json!({"drain": 20}), ".drain"),
        (json!({"canary": 0}), ".canary"),
        (json!({"canary": "0%"}), ".canary"),
        (json!({"canary": "101%"}), ".canary"),
        (json!({"canary": "some"}), ".canary"),
        (json!({"canary": true}), ".canary"),
        (json!({}), ""),
        (json!("10%"), ""),
        (json!({"canary": 1, "speed": 2}), ".speed"),
    ] {
        let expected = format!("refused services.web.x-rollout{path}");
        assert_eq!(verdicts(json!({"x-rollout": value})), [expected], "{value}");
    }
}

#[test]
fn reload_signal_must_be_catchable() {
    let reload = |value: Value| deployment(json!({"x-reload": value})).reload;
    assert_eq!(reload(json!("SIGHUP")).as_deref(), Some("SIGHUP"));
    assert_eq!(reload(json!("usr1")).as_deref(), Some("SIGUSR1"));
    assert_eq!(reload(json!(1)).as_deref(), Some("1"));
    assert_eq!(deployment(json!({})).reload, None);
    for value in [json!("SIGKILL"), json!("reload"), json!(0), json!(1.5), json!(true)] {
        let refused = ["refused services.web.x-reload"];
        assert_eq!(verdicts(json!({"x-reload": value})), refused, "{value}");
    }
    for service in [
        json!({"x-reload": "SIGHUP", "restart": "no"}),
        json!({"x-reload": "SIGHUP", "deploy": {"mode": "replicated-job"}}),
    ] {
        let all = verdicts(service.clone());
        let refused = all.iter().filter(|note| note.as_str() == "refused services.web.x-reload");
        assert_eq!(refused.count(), 1, "{service}: {all:?}");
    }
}

#[test]
fn backup_rules_are_read_from_services_and_volumes() {
    let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let translate_with = |service: Value, volume: Value| {
        let mut web = json!({"image": "x", "volumes": mounts});
        web.as_object_mut().unwrap().extend(service.as_object().unwrap().clone());
        translate_app(json!({"services": {"web": web}, "volumes": {"data": volume}}))
    };
    let found = translate_with(
        json!({"x-backup": {"stop": false}}),
        json!({"x-backup": {"exclude": "tmp"}}),
    );
    assert_eq!(found.refusals, []);
    assert_eq!(found.revision.volumes["data"].backup.exclude, ["tmp"]);
    let web = deployment_of(&found, "web");
    assert_eq!(web.backup.volumes.stop, Some(false));
    let labels = json!({"labels": {"docker-volume-backup.archive-pre": "dump"}});
    let found = translate_with(labels, json!({}));
    assert_eq!(deployment_of(&found, "web").backup.before.len(), 1);
    let refused = |service: Value, volume: Value| {
        let refusals = translate_with(service, volume).refusals;
        refusals.into_iter().map(|note| note.path).collect::<Vec<_>>()
    };
    assert_eq!(refused(json!({"x-backup": "no"}), json!({})), ["services.web.x-backup"]);
    let command = json!({"x-backup": {"before": "dump"}});
    assert_eq!(refused(json!({}), command), ["volumes.data.x-backup"]);
    let one_shot = json!({"x-backup": {"before": "dump"}, "restart": "no"});
    assert!(verdicts(one_shot).contains(&"ignored services.web.x-backup".to_owned()));
}

#[test]
fn standby_copies_are_read_from_volumes() {
    let translate_with = |value: Value| {
        let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
        let file = json!({
            "name": "app",
            "services": {"db": {"image": "x", "volumes": mounts}},
            "volumes": {"data": {"x-standby": value}},
        });
        translate(&project(file), &context())
    };
    assert_eq!(
        translate_with(json!({"copies": 2})).revision.volumes["data"].standby.unwrap().copies,
        2
    );
    let refused = translate_with(json!({"copies": "two"})).refusals;
    assert_eq!(refused[0].path, "volumes.data.x-standby.copies");
}

#[test]
fn misspelt_and_misplaced_extension_keys_are_reported() {
    let mount = json!({"type": "volume", "source": "data", "target": "/data", "x-Standby": true});
    let service = json!({
        "image": "x", "volumes": [mount], "x-ingres": "a.de", "x-standby": true, "x-casaos": {},
        "deploy": {"x-preferred-host": "h1"},
    });
    let file = json!({
        "name": "app",
        "services": {"db": service},
        "volumes": {"data": {"x-stanby": true, "x-backup": false, "x-preferred-host": "h1"}},
        "x-backups": {"image": "x"},
    });
    let notes = translate(&project(file), &context()).notes;
    let ignored = notes.iter().filter(|note| note.verdict == Verdict::Ignored);
    let found = ignored.map(|note| (note.path.as_str(), note.remedy.as_deref().unwrap()));
    assert_eq!(
        Vec::from_iter(found),
        [
            ("services.db.x-ingres", "did you mean `x-ingress`?"),
            ("services.db.x-standby", "set it on a volume or a bind mount"),
            ("services.db.deploy.x-preferred-host", "set it directly on the service"),
            ("services.db.volumes[0].x-Standby", "did you mean `x-standby`?"),
            ("volumes.data.x-stanby", "did you mean `x-standby`?"),
            ("volumes.data.x-preferred-host", "set it directly on the service"),
        ]
    );
}

#[test]
fn ports_are_published_as_configured() {
    let port = |published, target| PublishedPort {
        host_ip: None,
        published,
        target,
        protocol: Protocol::Tcp,
        mode: PortMode::Ingress,
    };
    let on = |address: IpAddr| PublishedPort { host_ip: Some(address), ..port(8080, 80) };
    let with = |key: &str, value: &str| json!({"target": 80, "published": "8080", key: value});
    let cases = [
        (json!({"target": 80, "published": "8080"}), port(8080, 80)),
        (with("host_ip", "0.0.0.0"), on(Ipv4Addr::UNSPECIFIED.into())),
        (with("host_ip", "[::1]"), on(Ipv6Addr::LOCALHOST.into())),
        (with("protocol", "sctp"), PublishedPort { protocol: Protocol::Sctp, ..port(8080, 80) }),
        (
            json!({"target": 80, "published": "8080", "host_ip": "127.0.0.1", "protocol": "udp"}),
            PublishedPort { protocol: Protocol::Udp, ..on(Ipv4Addr::LOCALHOST.into()) },
        ),
        (with("mode", "host"), PublishedPort { mode: PortMode::Host, ..port(8080, 80) }),
        (json!({"target": 80, "published": "8000-8010"}), port(8000, 80)),
    ];
    for (input, expected) in cases {
        assert_eq!(deployment(json!({"ports": [input]})).ports, [expected], "{input}");
    }
}

#[test]
fn unpublishable_ports_are_reported() {
    let without = deployment(json!({"ports": [{"target": 9000}]}));
    assert_eq!((without.ports, without.container.expose), (vec![], vec!["9000/tcp".to_owned()]));
    assert_eq!(verdicts(json!({"ports": [{"target": 9000}]})), ["approximated services.web.ports"]);
    let dccp = json!({"ports": [{"target": 80, "published": "80", "protocol": "dccp"}]});
    assert_eq!(verdicts(dccp), ["refused services.web.ports.protocol"]);
    let sctp = json!({"target": 80, "published": "80", "protocol": "sctp", "host_ip": "::1"});
    assert_eq!(verdicts(json!({"ports": [sctp]})), ["refused services.web.ports.host_ip"]);
    let host = json!({"ports": [{"target": 80, "published": "80"}], "network_mode": "host"});
    assert_eq!(verdicts(host.clone()), ["ignored services.web.ports"]);
    assert_eq!(deployment(host).ports, []);
}

#[test]
fn two_services_cannot_listen_on_one_port() {
    let published = |web: Value, db: Value| {
        let project = project(json!({"name": "app", "services":
            {"web": {"image": "x", "ports": [web]}, "db": {"image": "x", "ports": [db]}}}));
        translate(&project, &context()).refusals.into_iter().map(|n| n.path).collect::<Vec<_>>()
    };
    let port = || json!({"target": 80, "published": "80"});
    let on = |ip: &str| json!({"target": 80, "published": "80", "host_ip": ip});
    let local = || json!({"target": 80, "published": "80", "mode": "host"});
    assert_eq!(published(port(), port()), ["services.web.ports"]);
    assert_eq!(published(port(), on("127.0.0.1")), ["services.web.ports"]);
    assert_eq!(published(local(), port()), ["services.web.ports"]);
    assert_eq!(published(on("127.0.0.1"), on("127.0.0.2")), [""; 0]);
    assert_eq!(published(on("0.0.0.0"), on("127.0.0.2")), ["services.web.ports"]);
    assert_eq!(published(on("0.0.0.0"), on("::")), [""; 0]);
    assert_eq!(published(on("::1"), on("::")), ["services.web.ports"]);
    assert_eq!(published(port(), on("::1")), ["services.web.ports"]);
    assert_eq!(published(local(), local()), [""; 0]);
    let twice =
        json!({"ports": [{"target": 1, "published": "80"}, {"target": 2, "published": "80"}]});
    assert_eq!(verdicts(twice), ["refused services.web.ports"]);
    assert_eq!(verdicts(json!({"ports": [port(), port()]})), [""; 0]);
    assert_eq!(verdicts(json!({"ports": [port(), on("::"), on("0.0.0.0")]})), [""; 0]);
    assert_eq!(verdicts(json!({"ports": [port(), on("::1")]})), ["refused services.web.ports"]);
}

#[test]
fn service_joins_the_default_or_its_listed_networks() {
    let names = |service| -> Vec<String> {
        deployment(service).networks.keys().map(NetworkName::to_string).collect()
    };
    assert_eq!(names(json!({})), ["default"]);
    assert_eq!(names(json!({"networks": {"a": null, "b": null}})), ["a", "b"]);
    assert_eq!(names(json!({"network_mode": "bridge"})), ["default"]);
    assert_eq!(names(json!({"network_mode": "none"})), [""; 0]);
    assert_eq!(
        verdicts(json!({"network_mode": "container:x"})),
        ["refused services.web.network_mode"]
    );
    let unknown = translate(&web(json!({"network_mode": "hst"})), &context()).refusals;
    assert_eq!(unknown[0].reason, "`hst` is not a supported network mode");
    let networks = translate(&web(json!({})), &context()).revision.networks;
    assert_eq!(networks[&NetworkName::new("default")].name, "app_default");
}

#[test]
fn aliases_never_shadow_another_service() {
    let aliases = |service| {
        let networks = translate(&web(service), &context()).revision.deployments;
        let aliases_of = |name: &str| {
            networks[&ServiceName::new(name)].networks[&NetworkName::new("default")].aliases.clone()
        };
        (aliases_of("web"), aliases_of("db"))
    };
    let none: Vec<String> = Vec::new();
    let named = aliases(json!({"container_name": "front"}));
    assert_eq!(named, (vec!["front".to_owned()], none.clone()));
    assert_eq!(aliases(json!({"container_name": "db"})), (none.clone(), none.clone()));
    let linked = aliases(json!({"links": ["db:database", "db"]}));
    assert_eq!(linked, (none.clone(), vec!["database".to_owned()]));
    assert_eq!(aliases(json!({"links": ["db:web"]})), (none.clone(), none));
}

#[test]
fn invalid_dns_names_are_reported() {
    let long = "x".repeat(64);
    let services = json!({
        "my_web": {"image": "x"},
        "web": {"image": "x", "hostname": "a b", "container_name": "z".repeat(64)},
        (long.as_str()): {"image": "x"},
    });
    let translation = translate_app(json!({"services": services}));
    assert_eq!(translation.refusals, []);
    let describe = |note: &Note| format!("{} {}: {}", note.verdict, note.path, note.reason);
    let notes: Vec<String> = translation.notes.iter().map(describe).collect();
    let form = muster_model::hostnames::host_form(&long).unwrap();
    assert_eq!(
        notes,
        [
            "done services.my_web: resolves by its name, and as `my-web` for programs \
             that require host names (RFC 1123)"
                .to_owned(),
            format!(
                "approximated services.web.container_name: `{0}` does not resolve: a part of it is \
                 longer than 63 bytes; `{1}` would",
                "z".repeat(64),
                muster_model::hostnames::host_form(&"z".repeat(64)).unwrap()
            ),
            "ignored services.web.hostname: `a b` does not resolve: it may only contain letters, digits, `-` \
             and `_`; `a-b` would"
                .to_owned(),
            format!(
                "approximated services.{long}: the name is invalid in DNS: a part of it is longer \
                 than 63 bytes; the service resolves as `{form}`"
            ),
        ]
    );
}

/// Gives `db` a static address on `back`. Returns the refusals, and the address in the revision.
fn with_address(address: &str, back: Value, web: Value) -> (Vec<String>, Option<String>) {
    let services = json!({
        "web": web,
        "db": {"image": "x", "networks": {"back": {"ipv4_address": address}}},
    });
    let translation = translate_app(json!({"services": services, "networks": {"back": back}}));
    let fixed = deployment_of(&translation, "db").networks[&NetworkName::from("back")].fixed;
    let refusals = translation.refusals.iter();
    let refusals = refusals.map(|note| format!("{}: {}", note.path, note.reason)).collect();
    (refusals, fixed.map(|at| at.to_string()))
}

#[test]
fn static_address_is_an_extra_service_address() {
    let subnet = json!({"ipam": {"config": [{"subnet": "172.20.0.0/24"}]}});
    for web in [
        json!({"image": "x", "networks": {"back": {}}, "environment": {"DB": "http://172.20.0.5/"}}),
        json!({"image": "x", "network_mode": "service:db", "command": ["serve", "172.20.0.5"]}),
        json!({"image": "x", "environment": {"DB": "db"}}),
    ] {
        for back in [&subnet, &json!({}), &json!({"external": true})] {
            let found = with_address("172.20.0.5", back.clone(), web.clone());
            assert_eq!(found, (vec![], Some("172.20.0.5".to_owned())), "{web} {back}");
        }
    }
}

#[test]
fn unreachable_static_address_is_refused() {
    let subnet =
        json!({"ipam": {"config": [{"subnet": "172.20.0.0/24", "gateway": "172.20.0.1"}]}});
    let plain = json!({"image": "x", "networks": {"back": {}}});
    let twin = json!({"image": "x", "networks": {"back": {"ipv4_address": "172.20.0.5"}}});
    let outside = json!({"image": "x", "extra_hosts": ["store=172.20.0.5"]});
    let client = json!({"image": "x", "dns": ["172.20.0.5"]});
    for (address, web, reason) in [
        ("172.20.1.5", &plain, "not in `172.20.0.0/24`"),
        ("172.20.0.0", &plain, "not in `172.20.0.0/24`"),
        ("172.20.0.1", &plain, "the gateway"),
        ("127.0.0.1", &plain, "not a valid address for a container"),
        ("172.20.0", &plain, "not an IPv4 address"),
        ("172.20.0.5", &twin, "already the address of `web` on `back`"),
        ("172.20.0.5", &outside, "`services.web.extra_hosts` uses it from outside"),
        ("172.20.0.5", &client, "`services.web.dns` uses it from outside"),
    ] {
        let (refusals, _) = with_address(address, subnet.clone(), web.clone());
        let [refusal] = refusals.as_slice() else { panic!("{address} {web}: {refusals:?}") };
        assert!(refusal.contains(reason), "{refusal}");
    }
    let spread = json!({"image": "x", "networks": {"back": {"ipv4_address": "172.20.0.6"}},
                        "deploy": {"endpoint_mode": "dnsrr"}});
    let (refusals, _) = with_address("172.20.0.5", subnet, spread);
    assert!(refusals[0].contains("the service has no address"), "{refusals:?}");
}

#[test]
fn name_servers_must_be_usable_by_the_resolver() {
    let with = |dns: Value| {
        let translation = translate_app(json!({"services": {"web": {"image": "x", "dns": dns}}}));
        let web = deployment_of(&translation, "web");
        let servers: Vec<String> = web.name_servers.iter().map(ToString::to_string).collect();
        assert!(web.container.dns.is_empty(), "the container asks muster");
        (servers, translation.notes.len(), translation.refusals.len())
    };
    let owned = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
    assert_eq!(with(json!(["9.9.9.9", "fd00::1"])), (owned(&["9.9.9.9", "fd00::1"]), 0, 0));
    assert_eq!(with(json!(["127.0.0.1", "9.9.9.9"])), (owned(&["9.9.9.9"]), 1, 0));
    assert_eq!(with(json!(["a.example"])), (vec![], 0, 1));
}

#[test]
fn missing_dependency_is_refused_unless_optional() {
    let needs = |required: bool| json!({"depends_on": {"gone": {"condition": "service_started", "required": required}}});
    assert_eq!(verdicts(needs(true)), ["refused services.web.depends_on.gone"]);
    assert_eq!(verdicts(needs(false)), ["ignored services.web.depends_on.gone"]);
    assert_eq!(deployment(needs(false)).depends_on, BTreeMap::new());
}

#[test]
fn unset_variable_is_omitted_and_reported() {
    let service = json!({"environment": {"A": "1", "UNSET": null}});
    let environment = deployment(service.clone()).container.environment;
    assert_eq!(environment, BTreeMap::from([("A".to_owned(), "1".to_owned())]));
    assert_eq!(verdicts(service), ["approximated services.web.environment"]);
}

#[test]
fn bind_mounts_pin_a_service_to_one_host() {
    let bind = json!({"volumes": [{"type": "bind", "source": "/srv", "target": "/data"}]});
    assert_eq!(verdicts(bind.clone()), ["approximated services.web.volumes"]);
    let source = deployment(bind).container.mounts[0].source.clone();
    let expected = MountSource::Bind {
        path: "/srv".to_owned(),
        create: true,
        propagation: None,
        recursive: None,
        selinux: None,
    };
    assert_eq!(source, expected);
}

#[test]
fn shared_volume_gets_a_colocation_note() {
    let mounts = |deploy: Value| {
        let volume = json!({"type": "volume", "source": "data", "target": "/data"});
        let service = json!({"volumes": [volume], "deploy": deploy});
        let notes = translate(&web(service), &context()).notes;
        notes.into_iter().map(|note| note.reason).collect::<Vec<_>>()
    };
    assert_eq!(mounts(json!({})), [""; 0]);
    let together = "`data`: all 3 replicas run on the host that has the volume";
    assert_eq!(mounts(json!({"replicas": 3})), [together]);
    assert_eq!(mounts(json!({"mode": "global"})), ["`data`: each host has its own volume"]);
}

#[test]
fn dependency_with_zero_replicas_is_not_awaited() {
    let project = project(json!({"name": "app", "services": {
        "web": {"image": "x", "depends_on": {"db": {"condition": "service_healthy"}}},
        "db": {"image": "x", "scale": 0},
    }}));
    let translation = translate(&project, &context());
    let web = deployment_of(&translation, "web");
    assert_eq!(web.depends_on, BTreeMap::new());
    assert_eq!(paths(&translation.notes), ["services.web.depends_on.db"]);
}

#[test]
fn short_tmpfs_mounts_keep_their_options() {
    let mounts = deployment(json!({"tmpfs": ["/run:size=64m,mode=1777,ro,exec"]})).container.mounts;
    assert_eq!((mounts[0].target.as_str(), mounts[0].read_only), ("/run", true));
    let options = vec!["exec".to_owned()];
    let expected = MountSource::Tmpfs { size: Some(64 << 20), mode: Some(0o1777), options };
    assert_eq!(mounts[0].source, expected);
}

#[test]
fn deploy_resources_win_over_the_older_keys() {
    let service = json!({"cpus": 1.5, "mem_limit": "1m", "pids_limit": -1, "deploy": {"resources":
        {"limits": {"memory": "2m"}, "reservations": {"cpus": "0.0001", "memory": "1k"}}}});
    let expected = Resources {
        cpu_limit_millis: Some(1500),
        memory_limit: Some(2 << 20),
        pids_limit: None,
        cpu_reserved_millis: 1,
        memory_reserved: 1024,
        cpu_shares: None,
    };
    assert_eq!(deployment(service).container.resources, expected);
}

#[test]
fn constraints_are_parsed_or_reported() {
    let one = |text: &str| json!({"deploy": {"placement": {"constraints": [text]}}});
    let constraint = |attribute: &str, equal, value: &str| Constraint {
        attribute: attribute.to_owned(),
        equal,
        value: value.to_owned(),
    };
    let cases = [
        ("node.labels.disk == ssd", vec![constraint("node.labels.disk", true, "ssd")]),
        ("node.hostname!=a", vec![constraint("node.hostname", false, "a")]),
        ("engine.labels.os == x", vec![constraint("engine.labels.os", true, "x")]),
        ("node.id == abc", vec![constraint("node.id", true, "abc")]),
        ("node.role == manager", vec![]),
    ];
    for (text, expected) in cases {
        assert_eq!(deployment(one(text)).placement.constraints, expected, "{text}");
    }
    let key = "services.web.deploy.placement.constraints";
    assert_eq!(verdicts(one("node.role == worker")), [format!("approximated {key}")]);
    assert_eq!(verdicts(one("engine.version == b")), [format!("refused {key}")]);
    assert_eq!(verdicts(one("node.labels.a")), [format!("refused {key}")]);
}

#[test]
fn configs_and_secrets_embed_their_content() {
    let translation = translate_app(json!({
        "services": {"web": {"image": "x",
            "configs": [{"source": "c"}, {"source": "c", "target": "/t", "mode": "0400"}],
            "secrets": [{"source": "s", "uid": "5"}, {"source": "s", "target": "../../s"}]}},
        "configs": {"c": {"content": "hi"}},
        "secrets": {"s": {"environment": "S"}}}));
    assert_eq!(translation.refusals, []);
    let web = deployment_of(&translation, "web");
    let files: Vec<_> = web
        .container
        .files
        .iter()
        .map(|f| (f.target.as_str(), f.content.as_str(), f.uid, f.mode, f.secret))
        .collect();
    let environment = data_encoding::BASE64.encode(b"from the environment");
    let expected = [
        ("/c", "aGk=", 0, 0o444, false),
        ("/t", "aGk=", 0, 0o400, false),
        ("/run/secrets/s", environment.as_str(), 5, 0o444, true),
        ("/s", environment.as_str(), 0, 0o444, true),
    ];
    assert_eq!(files, expected);
}

#[test]
fn unreadable_or_oversized_file_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let large = folder.path().join("large");
    std::fs::write(&large, vec![0; (1 << 20) + 1]).unwrap();
    for path in [large, folder.path().join("missing"), folder.path().to_owned()] {
        let translation = translate_app(json!({
            "services": {"web": {"image": "x", "configs": [{"source": "c"}]}},
            "configs": {"c": {"file": path}}}));
        assert_eq!(paths(&translation.refusals), ["services.web.configs"], "{}", path.display());
    }
}

#[test]
fn built_image_can_be_renamed() {
    let mut translation = translate(&web(json!({"build": {"context": "."}})), &context());
    let key = ServiceName::new("web");
    assert_eq!(translation.builds[0].reference, "app-web");
    assert_eq!(translation.revision.deployments[&key].container.image, "app-web");
    translation.set_built_image("web", "app-web:muster-0123456789ab");
    let image = &translation.revision.deployments[&key].container.image;
    assert_eq!(image, "app-web:muster-0123456789ab");
    let named = web(json!({"image": "own:1", "build": {"context": "."}}));
    assert_eq!(translate(&named, &context()).builds[0].reference, "own:1");
}

#[test]
fn build_context_is_a_folder_or_a_git_repository() {
    let builds_of = |build: Value| translate(&web(json!({"build": build})), &context()).builds;
    let git = "https://example.com/a.git#main:sub";
    let address = BuildContext::Address(git.to_owned());
    assert_eq!(builds_of(json!({"context": git}))[0].context, address);
    for refused in [
        json!({"context": "https://example.com/a.tar"}),
        json!({"context": git, "dockerfile_inline": "FROM x"}),
    ] {
        assert_eq!(verdicts(json!({"build": refused})), ["refused services.web.build.context"]);
    }
}

#[test]
fn builds_are_ordered_by_image_dependency() {
    let project = project(json!({"name": "app", "services": {
        "a": {"build": {"context": "/a", "additional_contexts": {"base": "service:b"}}},
        "b": {"build": {"context": "/b", "additional_contexts": {"os": "service:c"}}},
        "c": {"image": "x"},
    }}));
    let builds = translate(&project, &context()).builds;
    let order: Vec<&str> = builds.iter().map(|build| build.service.as_str()).collect();
    assert_eq!(order, ["b", "a"]);
    assert_eq!(builds[1].contexts["base"], BuildContext::Service("b".to_owned()));
    let image = BuildContext::Address("docker-image://x".to_owned());
    assert_eq!(builds[0].contexts["os"], image);
    let unknown = json!({"context": "/a", "additional_contexts": {"base": "service:z"}});
    let refused = ["refused services.web.build.additional_contexts"];
    assert_eq!(verdicts(json!({"build": unknown})), refused);
}

#[test]
fn build_secret_id_is_its_target() {
    let project = project(json!({"name": "app",
        "services": {"web": {"build": {"context": "/a", "ssh": ["default", "git=/key"], "secrets": [
            {"source": "file"}, {"source": "variable", "target": "token"},
        ]}}},
        "secrets": {"file": {"file": "/f"}, "variable": {"environment": "S"}},
    }));
    let build = &translate(&project, &context()).builds[0];
    assert_eq!(build.secrets["file"], SecretSource::File("/f".into()));
    assert!(matches!(&build.secrets["token"], SecretSource::Content(text) if !text.is_empty()));
    assert!(!format!("{build:?}").contains("from the environment"), "{build:?}");
    assert_eq!(build.ssh["default"], None);
    assert_eq!(build.ssh["git"], Some("/key".into()));
    for secret in [json!({"environment": "UNSET"}), json!({"external": true}), Value::Null] {
        let mut value = json!({"name": "app", "services": {
            "web": {"build": {"context": "/a", "secrets": [{"source": "s"}]}}}});
        if !secret.is_null() {
            value["secrets"]["s"] = secret;
        }
        let refusals = translate(&super::project(value), &context()).refusals;
        assert_eq!(refusals[0].path, "services.web.build.secrets");
    }
}

#[test]
fn docker_socket_depends_on_the_key_and_the_image() {
    let socket = "/var/run/docker.sock";
    let mount = |path: &str| json!({"type": "bind", "source": path, "target": path});
    for (mut service, label, n_mounts) in [
        (json!({"image": "ghcr.io/gethomepage/homepage:v1"}), Some("cluster"), 1),
        (json!({"image": "portainer/portainer-ce"}), None, 1),
        (json!({"image": "nginxproxy/acme-companion"}), Some("cluster"), 1),
        (json!({"image": "ghcr.io/steveiliop56/tinyauth:v4"}), Some("cluster"), 1),
        (json!({"image": "henrygd/beszel-agent"}), None, 1),
        (json!({"image": "amir20/dozzle"}), Some("cluster"), 1),
        (json!({"image": "amir20/dozzle", "command": ["agent"]}), None, 1),
        (json!({"image": "traefik", "x-docker-api": "host"}), None, 1),
        (json!({"x-docker-api": "read-only"}), Some("read-only:/var/run/docker.sock"), 0),
    ] {
        service["volumes"] = json!([mount(socket)]);
        assert_eq!(verdicts(service.clone()).len(), 1, "{service}");
        let container = deployment(service).container;
        assert_eq!(
            (container.labels.get("muster.docker-api").map(String::as_str), container.mounts.len()),
            (label, n_mounts)
        );
    }
    for image in ["containrrr/watchtower", "willfarrell/autoheal"] {
        let found = verdicts(json!({"image": image, "volumes": [mount(socket)]}));
        assert_eq!(found[0], "approximated services.web.image");
    }
    for volumes in [json!([]), json!([mount(socket), mount("/run")])] {
        let found = verdicts(json!({"x-docker-api": "read-only", "volumes": volumes}));
        assert_eq!(found, ["refused services.web.x-docker-api"]);
    }
}

#[test]
fn static_lan_address_allows_one_replica() {
    for (driver, replicas, refused) in
        [("ipvlan", 1, &[][..]), ("macvlan", 2, &["services.web.networks.lan"])]
    {
        let lan = json!({"driver": driver, "driver_opts": {"parent": "eth0"},
            "ipam": {"config": [{"subnet": "192.168.1.0/24"}]}});
        let web = json!({"image": "x", "deploy": {"replicas": replicas},
            "networks": {"lan": {"ipv4_address": "192.168.1.53"}}});
        let translation =
            translate_app(json!({"services": {"web": web}, "networks": {"lan": lan}}));
        assert_eq!(
            (paths(&translation.refusals), paths(&translation.notes)),
            (refused.to_vec(), vec![])
        );
        assert!(deployment_of(&translation, "web").container.has_static_lan_address());
    }
}

#[test]
fn job_dependency_cycle_is_refused() {
    let after = |job: &str| json!({"image": "x", "depends_on": {job: {"condition": "service_started", "required": true}}});
    let translation = translate_app(json!({"services": {},
        "jobs": {"a": after("b"), "b": after("a"), "c": after("d"), "d": {"image": "x"}}}));
    assert_eq!(paths(&translation.refusals), ["jobs.a.depends_on", "jobs.b.depends_on"]);
}

#[test]
fn lan_network_without_a_parent_is_refused() {
    let translation = translate_app(json!({
        "services": {"web": {"image": "x", "networks": {"lan": null}}},
        "networks": {"lan": {"driver": "macvlan"}, "unused": {"external": true}}}));
    assert_eq!(paths(&translation.refusals), ["networks.lan.driver"]);
}

#[test]
fn seccomp_profile_is_embedded_in_the_revision() {
    let folder = tempfile::tempdir().unwrap();
    let profile = folder.path().join("profile.json");
    std::fs::write(&profile, "{ \"defaultAction\":\n\"SCMP_ACT_ALLOW\" }").unwrap();
    let options = |file: &std::path::Path| {
        json!({"security_opt": [
            format!("seccomp:{}", file.display()), "seccomp=unconfined", "label:type:t",
            "no-new-privileges",
        ]})
    };
    let expected = [
        "seccomp={\"defaultAction\":\"SCMP_ACT_ALLOW\"}",
        "seccomp=unconfined",
        "label=type:t",
        "no-new-privileges",
    ];
    assert_eq!(deployment(options(&profile)).container.security_opt, expected);
    let refused = ["refused services.web.security_opt"];
    assert_eq!(verdicts(options(&folder.path().join("gone.json"))), refused);
    std::fs::write(&profile, "no profile").unwrap();
    assert_eq!(verdicts(options(&profile)), refused);
}

#[test]
fn unknown_bind_options_are_refused() {
    let bind = |options: Value| json!({"volumes": [{"type": "bind", "source": "/a", "target": "/b", "bind": options}]});
    let one = "approximated services.web.volumes";
    for known in [json!({"propagation": "rslave"}), json!({"recursive": "enabled"})] {
        assert_eq!(verdicts(bind(known)), [one]);
    }
    let refused = |key: &str| [one.to_owned(), format!("refused services.web.volumes.bind.{key}")];
    assert_eq!(verdicts(bind(json!({"propagation": "odd"}))), refused("propagation"));
    assert_eq!(verdicts(bind(json!({"recursive": "odd"}))), refused("recursive"));
}

#[test]
fn volume_name_that_compose_reads_as_a_drive_letter_is_refused() {
    // How Compose parses `d:/data` and `d:/data:ro`.
    for mount in [
        json!({"type": "volume", "target": "d:/data"}),
        json!({"type": "bind", "source": "d:/data", "target": "ro"}),
    ] {
        assert_eq!(verdicts(json!({"volumes": [mount]})), ["refused services.web.volumes.source"]);
    }
}

#[test]
fn value_equal_to_the_default_gets_no_note() {
    for service in [
        json!({"isolation": "default"}),
        json!({"build": {"context": "/src", "provenance": "false", "isolation": "default"}}),
    ] {
        assert_eq!(verdicts(service.clone()), [""; 0], "{service}");
    }
    let network = |network: Value| {
        let value = json!({"name": "app", "services": {"web": {"image": "x"}},
            "networks": {"default": network}});
        let notes = translate(&project(value), &context()).notes;
        notes.into_iter().map(|note| note.path).collect::<Vec<_>>()
    };
    assert_eq!(network(json!({"ipam": {"driver": "default"}, "enable_ipv4": true})), [""; 0]);
    assert_eq!(network(json!({"enable_ipv4": false})), ["networks.default.enable_ipv4"]);
}

#[test]
fn extra_hosts_use_the_docker_format() {
    let lines = json!({"extra_hosts": ["a=1.2.3.4", "b=::1", "c=[::2]", "h=host-gateway"]});
    let expected = ["a:1.2.3.4", "b:::1", "c:::2", "h:host-gateway"];
    assert_eq!(deployment(lines).container.extra_hosts, expected);
}

#[test]
fn report_lists_each_key_once_with_its_location() {
    let report = check::report(&loaded(
        "\
x-own: 1
services:
  my.web:
    image: nginx
    profiles: []
    privileged: false
    external_links: [old]
    isolation: hyperv
    env_file: [{path: gone.env, required: false}]
    depends_on: [db]
    ports: [\"8080:80\"]
    volumes:
      - {type: bind, source: /srv, target: /a}
      - {type: bind, source: /srv, target: /b, bind: {selinux: z}}
    networks:
      lan: {aliases: [front]}
    container_name: other
  db:
    extends: {service: base}
    labels: {a: b}
  base:
    image: postgres
  spare:
    image: postgres
    profiles: [never]
networks:
  lan:
  unused: {external: true}
",
    ));
    let rows: Vec<String> = report
        .iter()
        .map(|row| {
            let at = row.location.as_ref().map(|at| at.line).unwrap_or_default();
            format!("{} {at} {}", row.note.verdict, row.note.path)
        })
        .collect();
    let expected = [
        "refused 7 services.my.web.external_links",
        "ignored 8 services.my.web.isolation",
        "approximated 12 services.my.web.volumes",
        "done 3 services.my.web",
        "done 4 services.my.web.image",
        "done 5 services.my.web.profiles",
        "done 6 services.my.web.privileged",
        "done 9 services.my.web.env_file",
        "done 10 services.my.web.depends_on.db",
        "done 11 services.my.web.ports",
        "done 13 services.my.web.volumes.type",
        "done 13 services.my.web.volumes.source",
        "done 13 services.my.web.volumes.target",
        "done 14 services.my.web.volumes.bind.selinux",
        "done 16 services.my.web.networks.lan.aliases",
        "done 17 services.my.web.container_name",
        "done 19 services.db.extends",
        "done 20 services.db.labels",
        "done 22 services.base.image",
        "done 22 services.db.image",
        "done 27 networks.lan",
    ];
    assert_eq!(rows, expected);
    let summary = check::Summary::of(&report);
    assert_eq!((summary.done, summary.approximated), (18, 1));
    assert_eq!((summary.ignored, summary.refused), (1, 1));
}

#[test]
fn hooks_are_translated_and_steps_share_service_mounts() {
    let service = json!({
        "image": "app", "build": null, "networks": {"default": null},
        "volumes": [
            {"type": "bind", "source": "/etc/app", "target": "/etc/app"},
            {"type": "bind", "source": "/old", "target": "/own"},
        ],
        "tmpfs": ["/scratch"],
        "post_start": [{"command": ["chown", "x"], "user": "root", "privileged": true,
            "working_dir": "/w", "environment": {"A": "1", "UNSET": null}}],
        "pre_stop": [{"command": ["bye"]}],
        "pre_start": [
            {"image": "tool", "command": ["migrate"], "per_replica": true, "networks": {"default": null},
             "volumes": [{"type": "bind", "source": "/new", "target": "/own"}]},
            {"command": ["init"], "networks": {"default": null}},
        ],
    });
    let hooks = deployment(service).container.hooks;
    assert_eq!(hooks.pre_stop[0].command, ["bye"]);
    let hook = &hooks.post_start[0];
    assert_eq!((hook.user.as_deref(), hook.privileged), (Some("root"), true));
    assert_eq!(hook.working_dir.as_deref(), Some("/w"));
    assert_eq!(hook.environment, BTreeMap::from([("A".to_owned(), "1".to_owned())]));
    let [first, second] = hooks.pre_start.as_slice() else { panic!("two steps") };
    assert_eq!((first.container.image.as_str(), first.per_replica), ("tool", true));
    assert_eq!(first.networks, [NetworkName::from("default")]);
    let mounts = |step: &muster_model::Step| -> Vec<(String, String)> {
        let mounts = step.container.mounts.iter().map(|mount| match &mount.source {
            MountSource::Bind { path, .. } => (mount.target.clone(), path.clone()),
            other => (mount.target.clone(), format!("{other:?}")),
        });
        mounts.collect()
    };
    let pair = |a: &str, b: &str| (a.to_owned(), b.to_owned());
    assert_eq!(mounts(first), [pair("/own", "/new"), pair("/etc/app", "/etc/app")]);
    assert_eq!(mounts(second), [pair("/etc/app", "/etc/app"), pair("/own", "/old")]);
    assert_eq!((second.container.image.as_str(), second.per_replica), ("app", false));
}

#[test]
fn unsupported_step_keys_are_reported_on_the_step() {
    let notes = verdicts(json!({"pre_start": [
        {"image": "x", "use_api_socket": true, "networks": {"default": null}},
        {"image": "x", "networks": {"other": null}},
    ]}));
    assert_eq!(
        notes,
        ["refused services.web.pre_start.use_api_socket", "refused services.web.pre_start"]
    );
}

#[test]
fn probes_default_to_readiness() {
    let checks = |value: Value| deployment(json!({"x-health": value})).checks;
    let plain = checks(json!({"http": {"path": "/healthz", "port": "8080"}, "interval": "2s"}));
    let ready = plain.ready.expect("a plain check says whether it is ready");
    assert_eq!(plain.live, None);
    let expected = ProbeAction::Http {
        port: 8080,
        path: "/healthz".to_owned(),
        tls: false,
        status: (200, 399),
        headers: BTreeMap::new(),
    };
    assert_eq!((ready.ask, ready.interval_ms, ready.timeout_ms), (expected, 2_000, 3_000));
    assert_eq!((ready.retries, ready.start_period_ms, ready.start_interval_ms), (3, 0, 1_000));
    let both = checks(json!({
        "ready": {"tcp": {"port": 5432}, "timeout": "1s", "retries": 1, "start_period": "30s",
            "start_interval": "500ms"},
        "live": {"exec": "test -e /ok"},
    }));
    let ready = both.ready.expect("it is asked");
    assert_eq!(ready.ask, ProbeAction::Tcp { port: 5432 });
    assert_eq!((ready.timeout_ms, ready.retries), (1_000, 1));
    assert_eq!((ready.start_period_ms, ready.start_interval_ms), (30_000, 500));
    let command = ["/bin/sh", "-c", "test -e /ok"].map(str::to_owned).to_vec();
    assert_eq!(both.live.expect("it is asked").ask, ProbeAction::Exec { command });
    let secure =
        checks(json!({"http": {"scheme": "https", "status": 204, "headers": {"Host": "a"}}}));
    let expected = ProbeAction::Http {
        port: 443,
        path: "/".to_owned(),
        tls: true,
        status: (204, 204),
        headers: BTreeMap::from([("Host".to_owned(), "a".to_owned())]),
    };
    assert_eq!(secure.ready.map(|check| check.ask), Some(expected));
    // A change of a check replaces no container.
    let hash = |value: Value| deployment(json!({"x-health": value})).container_hash();
    assert_eq!(hash(json!({"tcp": {"port": 1}})), hash(json!({"tcp": {"port": 2}})));
}

#[test]
fn invalid_probe_is_refused_at_the_offending_key() {
    let cases = [
        (json!("yes"), ""),
        (json!({}), ""),
        (json!({"interval": "5s"}), ""),
        (json!({"tcp": {"port": 1}, "exec": ["a"]}), ""),
        (json!({"tcp": {"port": 0}}), ".tcp.port"),
        (json!({"tcp": {"port": 70000}}), ".tcp.port"),
        (json!({"tcp": 80}), ".tcp"),
        (json!({"http": {"path": "/"}}), ".http"),
        (json!({"http": {"path": "x", "port": 1}}), ".http.path"),
        (json!({"http": {"path": "/a b", "port": 1}}), ".http.path"),
        (json!({"http": {"port": 1, "scheme": "ftp"}}), ".http.scheme"),
        (json!({"http": {"port": 1, "status": 42}}), ".http.status"),
        (json!({"http": {"port": 1, "status": "300-200"}}), ".http.status"),
        (json!({"http": {"port": 1, "headers": {"a": "b\r\nc: d"}}}), ".http.headers.a"),
        (json!({"http": {"port": 1, "method": "POST"}}), ".http.method"),
        (json!({"exec": []}), ".exec"),
        (json!({"exec": [1]}), ".exec"),
        (json!({"tcp": {"port": 1}, "interval": "0s"}), ".interval"),
        (json!({"tcp": {"port": 1}, "interval": "-1s"}), ".interval"),
        (json!({"tcp": {"port": 1}, "timeout": 5}), ".timeout"),
        (json!({"tcp": {"port": 1}, "retries": 0}), ".retries"),
        (json!({"tcp": {"port": 1}, "retries": 1e18}), ".retries"),
        (json!({"tcp": {"port": 1}, "often": true}), ".often"),
        (json!({"ready": {"tcp": {"port": 1}}, "tcp": {"port": 1}}), ".tcp"),
        (json!({"live": null}), ".live"),
        (json!({"live": {"tcp": {"port": "x"}}}), ".live.tcp.port"),
    ];
    for (value, path) in cases {
        let expected = format!("refused services.web.x-health{path}");
        assert_eq!(verdicts(json!({"x-health": value.clone()})), [expected], "{value}");
    }
    let isolated = json!({"network_mode": "none", "x-health": {"tcp": {"port": 1}}});
    assert_eq!(verdicts(isolated), ["refused services.web.x-health"]);
    let isolated = json!({"network_mode": "none", "x-health": {"exec": ["a"]}});
    assert_eq!(verdicts(isolated), [""; 0]);
}

fn with_job(job: Value) -> Translation {
    translate_app(json!({"services": {"web": {"image": "x"}}, "jobs": {"tidy": job}}))
}

#[test]
fn job_is_manual_by_default_and_optionally_scheduled() {
    let triggers = |triggers: Value| {
        let translation = with_job(json!({"image": "tidy", "triggers": triggers}));
        assert_eq!(translation.refusals, []);
        translation.revision.jobs[&ServiceName::new("tidy")].clone()
    };
    let by_hand = triggers(json!({"manual": true}));
    assert!(by_hand.manual && by_hand.schedule.is_empty());
    assert_eq!(by_hand.deployment.restart, RestartPolicy::Never);
    assert_eq!(by_hand.deployment.container.image, "tidy");
    let both = triggers(json!({"schedule": ["0 3 * * *", {
        "cron": "*/5 * * * *", "timezone": "Europe/Paris",
        "concurrency": "queue", "missed_fires": "skip",
    }]}));
    assert!(both.manual);
    let texts: Vec<String> = both.schedule.iter().map(ToString::to_string).collect();
    assert_eq!(texts, ["0 3 * * *", "*/5 * * * * Europe/Paris"]);
    assert_eq!(both.schedule[1].concurrency, Concurrency::Queue);
    assert_eq!(both.schedule[1].missed_fires, MissedFires::Skip);
    assert!(!triggers(json!({"manual": false, "schedule": ["@daily"]})).manual);
}

#[test]
fn impossible_schedule_is_refused_with_its_location() {
    let cases = [
        (json!("0 0 30 2 *"), "jobs.tidy.triggers.schedule.cron", "no such day"),
        (json!("every day"), "jobs.tidy.triggers.schedule.cron", "not a valid cron expression"),
        (
            json!({"cron": "0 0 * * *", "timezone": "Mars/Olympus"}),
            "jobs.tidy.triggers.schedule.timezone",
            "no time zone `Mars/Olympus`",
        ),
    ];
    for (schedule, path, message) in cases {
        let job = json!({"image": "x", "triggers": {"schedule": [schedule]}});
        let refusals = with_job(job).refusals;
        let [note] = refusals.as_slice() else { panic!("{refusals:?}") };
        assert_eq!(note.path, path);
        assert!(note.reason.contains(message) && note.remedy.is_some(), "{note:?}");
    }
}

#[test]
fn job_keys_share_the_verdicts_of_service_keys() {
    let job = json!({"image": "x", "ports": [{"target": 80, "published": "8080"}],
        "annotations": {"a": "b"}, "volumes": [{"type": "volume", "source": "k", "target": "/k"}],
        "triggers": {"manual": true}});
    let file = json!({"name": "app", "services": {}, "volumes": {"k": {"driver": "nfs"}},
        "jobs": {"tidy": job}});
    let translation = translate(&project(file), &context());
    let paths: Vec<&str> = paths(&translation.notes);
    assert!(paths.contains(&"jobs.tidy.ports"), "{paths:?}");
    assert!(!paths.contains(&"jobs"), "{paths:?}");
    assert!(translation.revision.volumes.contains_key("k"));
}

#[test]
fn gang_job_runs_its_replicas_together() {
    let gang = |gang: Value| {
        deployment(json!({"x-gang": gang, "deploy": {"mode": "replicated-job", "replicas": 4}}))
            .gang
    };
    assert_eq!(gang(json!(true)), Some(Gang { timeout_ms: None, port: 29_500 }));
    assert_eq!(gang(json!({})), gang(json!(true)));
    let expected = Some(Gang { timeout_ms: Some(600_000), port: 1234 });
    assert_eq!(gang(json!({"timeout": "10m", "port": 1234})), expected);
    assert_eq!(gang(json!(false)), None);
    let verdicts_of =
        |mode: &str, gang: Value| verdicts(json!({"x-gang": gang, "deploy": {"mode": mode}}));
    for (wrong, path) in [
        (json!("yes"), ""),
        (json!({"timeout": "soon"}), ".timeout"),
        (json!({"port": 0}), ".port"),
        (json!({"size": 3}), ".size"),
    ] {
        assert_eq!(
            verdicts_of("replicated-job", wrong),
            [format!("refused services.web.x-gang{path}")]
        );
    }
    for mode in ["replicated", "global", "global-job"] {
        assert_eq!(verdicts_of(mode, json!(true)), ["refused services.web.x-gang"], "{mode}");
    }
}

#[test]
fn volumes_from_inherits_mounts() {
    let volume =
        |source: &str, target: &str| json!({"type": "volume", "source": source, "target": target});
    let services = json!({
        "base": {"image": "x", "volumes": [volume("a", "/a"), volume("b", "/b")]},
        "db": {"image": "x", "volumes_from": ["base"], "volumes": [
            {"type": "volume", "target": "/own"},
            {"type": "tmpfs", "target": "/tmp"},
            {"type": "bind", "source": "/srv", "target": "/srv"},
        ]},
        "web": {"image": "x", "volumes_from": ["db:ro", "base"], "volumes": [volume("c", "/b")]},
        "stranger": {"image": "x", "volumes_from": ["container:old"]},
    });
    let volumes = json!({"a": {}, "b": {}, "c": {}});
    let translation = translate_app(json!({"services": services, "volumes": volumes}));
    let web = deployment_of(&translation, "web");
    let mounts: Vec<(&str, bool)> =
        web.container.mounts.iter().map(|m| (m.target.as_str(), m.read_only)).collect();
    assert_eq!(mounts, [("/a", true), ("/srv", true), ("/b", false)]);
    assert_eq!(web.volumes().into_iter().collect::<Vec<_>>(), ["a", "c"]);
    let notes = translation.notes.iter();
    let notes: Vec<_> = notes.filter(|note| note.path == "services.web.volumes_from").collect();
    assert!(notes.iter().any(|note| note.reason.contains("`/own`")), "{notes:?}");
    let [refusal] = translation.refusals.as_slice() else { panic!("{:?}", translation.refusals) };
    assert_eq!(refusal.path, "services.stranger.volumes_from");
}
