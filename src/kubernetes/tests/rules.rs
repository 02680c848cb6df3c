//! Conversions that involve several modules.

use super::*;

/// The object, which has to be there.
#[track_caller]
pub(super) fn object<'a>(objects: &'a BTreeMap<String, Value>, name: &str) -> &'a Value {
    let names: Vec<&String> = objects.keys().collect();
    objects.get(name).unwrap_or_else(|| panic!("no `{name}` in {names:?}"))
}

#[track_caller]
pub(super) fn text<'a>(objects: &'a BTreeMap<String, Value>, name: &str, pointer: &str) -> &'a str {
    object(objects, name).pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

#[track_caller]
fn assert_reason(notes: &[Note], path: &str, expected: &str) {
    assert!(reason_at(notes, path).contains(expected), "{notes:?}");
}

const POD: &str = "/spec/template/spec";

#[test]
fn each_service_kind_maps_to_its_workload() {
    let project = project(json!({
        "services": {
            "web": {"image": "nginx", "ports": [{"target": 80, "published": "8080"}]},
            "db": {"image": "postgres:16", "volumes": [{"type": "volume", "source": "d", "target": "/d"}]},
            "agent": {"image": "a", "deploy": {"mode": "global"}},
            "once": {"image": "a", "restart": "no", "command": ["true"]},
        },
        "volumes": {"d": {"name": "app_d"}},
        "jobs": {"nightly": {"image": "a", "triggers": {"schedule": ["30 0 3 * * *"]}},
                 "by-hand": {"image": "a", "triggers": {"manual": true}}},
    }));
    let (objects, notes) = objects(&project);
    let seconds = "jobs.nightly.triggers.schedule.cron";
    assert!(notes.iter().any(|note| note.path == seconds), "{notes:?}");
    let concurrency = text(&objects, "CronJob/nightly", "/spec/concurrencyPolicy");
    assert_eq!(concurrency, "Forbid");
    for name in [
        "Deployment/web",
        "StatefulSet/db",
        "DaemonSet/agent",
        "Job/once",
        "CronJob/nightly",
        "CronJob/by-hand",
        "Service/web",
        "Service/db",
    ] {
        object(&objects, name);
    }
    assert_eq!(text(&objects, "CronJob/nightly", "/spec/schedule"), "0 3 * * *");
    assert_eq!(object(&objects, "CronJob/by-hand").pointer("/spec/suspend"), Some(&json!(true)));
    assert_eq!(text(&objects, "Service/db", "/spec/clusterIP"), "None");
    assert_eq!(object(&objects, "Service/web").pointer("/spec/ports/0/port"), Some(&json!(80)));
    let once = object(&objects, "Job/once");
    assert_eq!(once.pointer("/spec/backoffLimit"), Some(&json!(0)));
    assert_valid(&project, &FakeDisk::default(), &Options::default());
}

#[test]
fn stateful_replicas_keep_ordinals_names_and_volumes() {
    let environment = json!({
        "NAME": "kv-{{.Task.Slot}}",
        "ON": "{{.Node.Hostname}} for $5",
        "FIRST": "{{if eq .Task.Slot \"1\"}}yes{{end}}",
        "SERVICE": "{{.Service.Name}}",
    });
    let data = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let kv = json!({"image": "kv", "hostname": "kv-{{.Task.Slot}}", "environment": environment,
        "volumes": data, "deploy": {"replicas": 3}});
    let volumes = json!({"data": {"name": "data-{{.Task.Slot}}"}});
    let project = project(json!({"services": {"kv": kv}, "volumes": volumes}));
    let (objects, notes) = objects(&project);
    let set = object(&objects, "StatefulSet/kv");
    assert_eq!(set.pointer("/spec/ordinals/start"), Some(&json!(1)));
    assert_eq!(set.pointer("/spec/podManagementPolicy"), Some(&json!("Parallel")));
    let claim = set.pointer("/spec/volumeClaimTemplates/0/metadata/name");
    assert_eq!(claim, Some(&json!("data")));
    let env = set.pointer(&format!("{POD}/containers/0/env")).and_then(Value::as_array).unwrap();
    let names: Vec<&str> = env.iter().filter_map(|entry| entry["name"].as_str()).collect();
    let fields = ["MUSTER_TASK_SLOT", "MUSTER_NODE_NAME"];
    assert_eq!(names, [&fields[..], &["FIRST", "NAME", "ON", "SERVICE"]].concat());
    let value =
        |name: &str| env.iter().find(|entry| entry["name"] == name).unwrap()["value"].clone();
    assert_eq!(value("NAME"), json!("kv-$(MUSTER_TASK_SLOT)"));
    assert_eq!(value("ON"), json!("$(MUSTER_NODE_NAME) for $$5"));
    assert_eq!(value("SERVICE"), json!("app_kv"));
    assert!(notes.iter().any(|note| note.path == "services.kv.environment.FIRST"), "{notes:?}");
    let page = migration_page(&project);
    for n in 1..=3 {
        assert!(page.contains(&format!("$step volume data-{n} data-kv-{n} data")), "{page}");
    }
    let one = object(&objects, "Service/kv-3");
    assert_eq!(one.pointer("/spec/publishNotReadyAddresses"), Some(&json!(true)));
    assert_valid(&project, &FakeDisk::default(), &Options::default());
}

#[test]
fn depends_on_conditions_need_no_extra_images() {
    let project = project(json!({"services": {
        "web": {"image": "web:1", "depends_on": {
            "api": {"condition": "service_healthy"},
            "db": {"condition": "service_healthy"},
            "migrate": {"condition": "service_completed_successfully"},
        }},
        "api": {"image": "api:1", "expose": ["80"], "healthcheck": {"test": ["CMD-SHELL", "true"]}},
        "migrate": {"image": "api:1", "command": ["migrate"], "depends_on": {
            "db": {"condition": "service_healthy"}}},
        "db": {"image": "postgres:16", "volumes": [{"type": "volume", "source": "d", "target": "/d"}],
            "healthcheck": {"test": ["CMD", "pg_isready"]}},
    }, "volumes": {"d": {}}}));
    let (objects, notes) = objects(&project);
    let inits = object(&objects, "Deployment/web").pointer(&format!("{POD}/initContainers"));
    let inits = inits.and_then(Value::as_array).unwrap();
    let names: Vec<&str> =
        inits.iter().filter_map(|container| container["name"].as_str()).collect();
    assert_eq!(names, ["migrate-wait", "migrate", "web-wait"]);
    let images: Vec<&str> =
        inits.iter().filter_map(|container| container["image"].as_str()).collect();
    assert_eq!(images, ["postgres:16", "api:1", "postgres:16"]);
    assert_eq!(text(&objects, "Service/api-ready", "/spec/clusterIP"), "None");
    assert!(!objects.contains_key("Job/migrate") && !objects.contains_key("Role/web"));
    assert!(notes.iter().any(|note| note.path == "services.migrate"));
    assert_valid(&project, &FakeDisk::default(), &Options::default());
}

#[test]
fn init_containers_never_assume_a_shell() {
    let project = project(json!({"services": {
        "web": {"image": "web:1", "depends_on": {"api": {"condition": "service_healthy"}}},
        "api": {"image": "api:1", "healthcheck": {"test": ["CMD", "/api", "health"]}},
    }}));
    let (objects, _) = objects(&project);
    assert_eq!(
        text(&objects, "Deployment/web", &format!("{POD}/initContainers/0/image")),
        HELPER_IMAGE
    );
}

#[test]
fn secrets_are_separated_and_dollar_signs_preserved() {
    let project = project(json!({"services": {"web": {"image": "x", "environment": {
        "DB_PASSWORD": "hunter2hunter2", "GREETING": "$(date) $$", "PLAIN": "$HOME",
        "DSN": "host=db password=hunter2hunter2",
    }}}}));
    let (objects, _) = objects(&project);
    let env = object(&objects, "Deployment/web").pointer(&format!("{POD}/containers/0/env"));
    let env = env.and_then(Value::as_array).unwrap();
    let value = |name: &str| env.iter().find(|entry| entry["name"] == name).unwrap().clone();
    assert_eq!(value("GREETING")["value"], json!("$$(date) $$$$"));
    assert_eq!(value("PLAIN")["value"], json!("$HOME"));
    assert_eq!(value("DB_PASSWORD")["valueFrom"]["secretKeyRef"]["key"], json!("DB_PASSWORD"));
    assert!(value("DSN")["valueFrom"].is_object(), "it holds another's password");
    let secret = object(&objects, "Secret/web");
    assert_eq!(secret["stringData"]["DB_PASSWORD"], json!("hunter2hunter2"));
}

#[test]
fn bind_mounts_are_classified_by_content() {
    let files = FakeDisk(BTreeMap::from([
        ("/src/nginx.conf", Found::File(b"server { proxy_pass http://api:9000; }\n".to_vec())),
        ("/src/tls.key", Found::File(b"-----BEGIN PRIVATE KEY-----\n".to_vec())),
        ("/src/init", Found::Folder(vec![("a/b.sql".to_owned(), b"select 1;".to_vec())])),
        ("/src/bin", Found::File(vec![0, 159, 146, 150])),
        ("/src/big", Found::LargeFile),
    ]));
    let bind =
        |source: &str, target: &str| json!({"type": "bind", "source": source, "target": target});
    let project = project(json!({"services": {
        "web": {"image": "nginx", "volumes": [
            bind("/src/nginx.conf", "/etc/nginx/nginx.conf"), bind("/src/tls.key", "/tls.key"),
            bind("/src/init", "/docker-entrypoint-initdb.d"), bind("/src/data", "/data"),
            bind("/src/bin", "/bin/x"), bind("/src/big", "/big"),
            bind("/var/run/docker.sock", "/var/run/docker.sock"),
            bind("/etc/localtime", "/etc/localtime"),
        ]},
        "api": {"image": "api"},
    }}));
    let (objects, notes) = objects_with(&project, &files, &Options::default());
    let config = object(&objects, "ConfigMap/web-files");
    assert!(config["data"]["nginx.conf"].as_str().unwrap().contains("proxy_pass"));
    assert_eq!(config["binaryData"]["bin"], json!("AJ+Slg=="));
    assert!(object(&objects, "Secret/web-files")["stringData"]["tls.key"].is_string());
    assert_eq!(object(&objects, "ConfigMap/web-init")["data"]["a-b.sql"], json!("select 1;"));
    object(&objects, "PersistentVolumeClaim/data-c2bbd0");
    object(&objects, "PersistentVolumeClaim/big-b183f5");
    // The port is known because a mounted file calls `api` on it.
    assert_eq!(object(&objects, "Service/api").pointer("/spec/ports/0/port"), Some(&json!(9000)));
    assert!(notes.iter().any(|note| note.reason.contains("/etc/localtime")));
    let volumes = object(&objects, "Deployment/web").pointer(&format!("{POD}/volumes")).unwrap();
    assert!(volumes.to_string().contains("\"hostPath\":{\"path\":\"/var/run/docker.sock\""));
    assert_valid(&project, &files, &Options::default());
}

#[test]
fn pods_that_share_a_claim_share_a_node() {
    let volume = |source: &str| json!([{"type": "volume", "source": source, "target": "/v"}]);
    let project = project(json!({"services": {
        "a": {"image": "x", "volumes": volume("one")},
        "b": {"image": "x", "volumes": volume("two")},
        "c": {"image": "x", "volumes": volume("two")},
        "d": {"image": "x", "volumes": volume("three"), "deploy": {"replicas": 2}},
        "e": {"image": "x", "volumes": volume("four"), "deploy": {"mode": "global"}},
    }, "volumes": {"one": {}, "two": {}, "three": {}, "four": {}}}));
    let (objects, _) = objects(&project);
    let mode = |name: &str| {
        text(&objects, &format!("PersistentVolumeClaim/{name}"), "/spec/accessModes/0")
    };
    assert_eq!(["one", "two", "three"].map(mode), ["ReadWriteOnce"; 3]);
    assert_eq!(mode("four"), "ReadWriteMany");
    let each = |pointer: &str| {
        ["a", "b", "c", "d"].map(|name| text(&objects, &format!("Deployment/{name}"), pointer))
    };
    let term =
        format!("{POD}/affinity/podAffinity/requiredDuringSchedulingIgnoredDuringExecution/0");
    assert_eq!(
        each(&format!("{term}/labelSelector/matchLabels/muster.dev~1node-group")),
        ["", "two", "two", "three"]
    );
    assert_eq!(each("/spec/strategy/type"), ["Recreate", "Recreate", "Recreate", "RollingUpdate"]);
    object(&objects, "PodDisruptionBudget/d");
}

#[test]
fn invalid_names_are_rewritten_in_references() {
    let project = project(json!({"services": {
        "My_App": {"image": "x", "environment": {"DB_HOST": "my_db", "URL": "postgres://my_db:5432/my_db"}},
        "my_db": {"image": "postgres:16"},
    }}));
    let (objects, notes) = objects(&project);
    let env =
        object(&objects, "Deployment/my-app").pointer(&format!("{POD}/containers/0/env")).unwrap();
    assert_eq!(env[0]["value"], json!("my-db"));
    assert_eq!(env[1]["value"], json!("postgres://my-db:5432/my_db"));
    assert!(notes.iter().any(|note| note.reason.contains("`my_db` is called `my-db`")));
    assert_valid(&project, &FakeDisk::default(), &Options::default());
}

#[test]
fn services_sharing_a_network_namespace_share_a_pod() {
    let project = project(json!({"services": {
        "vpn": {"image": "vpn", "ports": [{"target": 8080, "published": "8080"}]},
        "app": {"image": "app", "network_mode": "service:vpn"},
    }}));
    let (objects, _) = objects(&project);
    let containers = object(&objects, "Deployment/vpn").pointer(&format!("{POD}/containers"));
    assert_eq!(containers.and_then(Value::as_array).unwrap().len(), 2);
    assert!(!objects.contains_key("Deployment/app"));
}

#[test]
fn edge_case_input_produces_valid_objects() {
    let long = "a".repeat(253);
    let ports: Vec<Value> = (1..=300)
        .map(|n| json!({"target": n, "published": n.to_string(), "protocol": "udp"}))
        .collect();
    let project = project(json!({"services": {
        long.clone(): {"image": "x", "ports": ports, "labels": {"größe": "1", "a": "x".repeat(100)}},
        "größe": {"image": "x", "hostname": "Big.Host_Name", "extra_hosts": ["A_b:1.2.3.4", "c=::1"]},
        "日本": {"image": "x", "environment": {"ключ": "1", "A": "\u{1}"}, "stop_signal": "SIGRTMIN+3"},
        "-": {"image": "x", "cpus": 0.0001, "mem_limit": "1", "user": "someone"},
        "0": {"image": "x", "security_opt": ["no-new-privileges:true"], "privileged": true},
    }}));
    for options in [
        Options::default(),
        Options {
            publish: Publish::LoadBalancer,
            network_policies: true,
            namespace: Some("n".to_owned()),
            ..Options::default()
        },
        Options { secrets: Secrets::External, publish: Publish::NodePort, ..Options::default() },
        Options { secrets: Secrets::Stub, ..Options::default() },
    ] {
        assert_valid(&project, &FakeDisk::default(), &options);
    }
}

#[test]
fn routes_are_derived_from_proxy_labels() {
    let project =
        project(json!({"services": {"web": {"image": "x", "expose": ["3000"], "labels": {
            "traefik.enable": "true",
            "traefik.http.routers.web.rule": "Host(`shop.example.org`) && PathPrefix(`/a`)",
            "traefik.http.routers.web.tls": "true",
        }}}}));
    let (objects, _) = objects(&project);
    let rule = object(&objects, "Ingress/web").pointer("/spec/rules/0").unwrap();
    assert_eq!(rule["host"], json!("shop.example.org"));
    assert_eq!(rule["http"]["paths"][0]["backend"]["service"]["port"]["number"], json!(3000));
    assert_valid(&project, &FakeDisk::default(), &Options::default());
}

#[test]
fn routes_that_an_ingress_cannot_protect_are_omitted() {
    let project =
        project(json!({"services": {"web": {"image": "x", "expose": ["80"], "x-ingress": [
            {"host": "a.example.org", "path": "/admin", "allow": "10.0.0.0/8"},
            "a.example.org",
            {"host": "b.example.org", "path": "/b", "exact": true, "max_body": "1m"},
            {"host": "c.example.org", "users": "anna:secret"},
        ]}}}));
    let (objects, notes) = objects(&project);
    let rules = object(&objects, "Ingress/web").pointer("/spec/rules").unwrap();
    let backend = json!({"service": {"name": "web-lb", "port": {"number": 80}}});
    let path = json!({"path": "/b", "pathType": "Exact", "backend": backend});
    assert_eq!(*rules, json!([{"host": "b.example.org", "http": {"paths": [path]}}]));
    let has_note = |message: &str| notes.iter().any(|note| note.reason.contains(message));
    assert!(
        has_note("`a.example.org`: left out") && has_note("`c.example.org`: left out"),
        "{notes:?}"
    );
    assert!(
        has_note("no equivalent of the maximum size") && has_note("no valid password hash"),
        "{notes:?}"
    );
    assert_valid(&project, &FakeDisk::default(), &Options::default());
    // The command line asks for a host although the file protects it.
    let ingress = vec!["c.example.org=web".parse().unwrap()];
    let options = Options { ingress, ..Options::default() };
    let (objects, _) = objects_with(&project, &FakeDisk::default(), &options);
    let host = object(&objects, "Ingress/web").pointer("/spec/rules/0/host");
    assert_eq!(host, Some(&json!("c.example.org")));
}

#[test]
fn export_is_deterministic() {
    let project = project(json!({"services": {
        "b": {"image": "x", "environment": {"A_TOKEN": "abcdef", "B": "1"}}, "a": {"image": "y"}}}));
    let once = || export(&loaded(&project), &FakeDisk::default(), &Options::default());
    assert_eq!(once().files, once().files);
}

#[test]
fn autoscaler_uses_only_supported_metrics() {
    let service = |rules: Value| {
        let web = json!({"image": "a", "cpus": "0.5", "x-autoscale": rules});
        objects(&project(json!({"services": {"web": web}})))
    };
    let (found, notes) = service(json!({"min": 2, "max": 6, "cpu": 70}));
    let scaler = object(&found, "HorizontalPodAutoscaler/web");
    let target = json!({"type": "Utilization", "averageUtilization": 70});
    assert_eq!(scaler.pointer("/spec/metrics/0/resource/target"), Some(&target));
    assert_eq!(scaler.pointer("/spec/minReplicas"), Some(&json!(2)));
    assert!(!notes.iter().any(|note| note.path.contains("x-autoscale")), "{notes:?}");
    // Metrics that need an adapter are reported, and the rest is exported.
    let queue = json!({"json": "http://queue/", "path": "jobs", "per_replica": 10});
    let behavior = json!({"down": {"window": "1m"}});
    let rules = json!({"min": 0, "max": 6, "cpu": 70, "metrics": [queue], "behavior": behavior});
    let (found, notes) = service(rules);
    let scaler = object(&found, "HorizontalPodAutoscaler/web");
    assert_eq!(scaler.pointer("/spec/minReplicas"), Some(&json!(1)));
    assert_eq!(scaler.pointer("/spec/metrics/1"), None);
    let reasons: Vec<&str> = notes
        .iter()
        .filter(|note| note.path == "services.web.x-autoscale")
        .map(|note| note.reason.as_str())
        .collect();
    for message in ["cannot read `jobs`", "windows and steps", "keeps one pod"] {
        assert!(reasons.iter().any(|reason| reason.contains(message)), "{message}: {reasons:?}");
    }
    // Without a valid CPU or memory rule there is no autoscaler, and `replicas` stays.
    for rules in [json!({"max": 6, "metrics": [queue]}), json!({"min": 7, "max": 6})] {
        let (found, _) = service(rules);
        assert!(!found.contains_key("HorizontalPodAutoscaler/web"));
        assert_eq!(object(&found, "Deployment/web").pointer("/spec/replicas"), Some(&json!(1)));
    }
    // Vertical scaling needs no HorizontalPodAutoscaler.
    let vertical = json!({"apply": true, "max": {"memory": "1G"}});
    let (found, notes) = service(json!({"vertical": vertical}));
    assert!(!found.contains_key("HorizontalPodAutoscaler/web"));
    assert_reason(&notes, "services.web.x-autoscale.vertical", "requests are not adjusted");
}

#[test]
fn secret_reload_signal_is_reported_as_ignored() {
    let web = json!({"image": "a", "x-reload": "SIGHUP"});
    let (_, notes) = objects(&project(json!({"services": {"web": web}})));
    assert_reason(&notes, "services.web.x-reload", "sends no signal");
}

#[test]
fn backup_rules_are_reported_as_ignored() {
    let web = json!({"image": "a", "x-backup": {"stop": false}});
    let (_, notes) = objects(&project(json!({"services": {"web": web}})));
    assert_reason(&notes, "services.web.x-backup", "no backups");
}

#[test]
fn standby_copies_are_reported_as_ignored() {
    let mounts = json!([{"type": "volume", "source": "data", "target": "/data"}]);
    let (_, notes) = objects(&project(json!({
        "services": {"db": {"image": "a", "volumes": mounts}},
        "volumes": {"data": {"x-standby": true}},
    })));
    assert_reason(&notes, "volumes.data.x-standby", "no standby copies");
}

#[test]
fn restricted_egress_is_reported_as_lost() {
    let (_, notes) = objects(&project(json!({
        "services": {"web": {"image": "a"}},
        "networks": {"default": {"x-egress": "internet"}},
    })));
    assert_reason(&notes, "networks.default.x-egress", "pods reach the LAN");
}

#[test]
fn init_step_of_a_disabled_service_becomes_a_job() {
    let web = json!({"image": "web", "profiles": ["shop"], "depends_on": {
        "migrate": {"condition": "service_completed_successfully"}}});
    let migrate = json!({"image": "web", "command": ["migrate"], "volumes": [
        {"type": "volume", "source": "data", "target": "/d"}]});
    let all = json!({"web": web, "migrate": migrate});
    let volumes = json!({"data": {"name": "app_data"}});
    let all = project(json!({"services": all, "volumes": volumes}));
    // Without the profile, the service that waits still says that it ends.
    let mut off = all.clone();
    let web = off.services.shift_remove("web").unwrap();
    off.disabled_services.insert("web".to_owned(), web);
    let (objects, _) = objects(&off);
    object(&objects, "Job/migrate");
    assert!(!objects.contains_key("Deployment/migrate"));
    // A chart has both: one with the profile, the other without it.
    let chart = chart(&all, &Options::default());
    let file = |name: &str| chart.get(&format!("templates/{name}.yaml"));
    let (job, web) = (file("migrate-job").unwrap(), file("web-deployment").unwrap());
    assert!(job.contains("{{- if not (.Values.profiles.shop) }}"), "{job}");
    assert!(web.contains("{{- if .Values.profiles.shop }}") && web.contains("name: migrate"));
    let claim = file("data-persistentvolumeclaim").unwrap();
    assert!(!claim.contains("profiles"), "either needs it: {claim}");
    // With the profile enabled for good, the step gets no separate job.
    let (objects, _) = super::objects(&all);
    assert!(!objects.contains_key("Job/migrate"));
}

#[test]
fn replica_settings_of_an_init_step_are_reported() {
    let web = json!({"image": "web", "depends_on": {
        "migrate": {"condition": "service_completed_successfully"}}});
    let migrate =
        json!({"image": "web", "scale": 2, "deploy": {"mode": "replicated-job", "replicas": 2}});
    let (_, notes) = objects(&project(json!({"services": {"web": web, "migrate": migrate}})));
    for key in ["scale", "deploy.mode", "deploy.replicas"] {
        let path = format!("services.migrate.{key}");
        let has_note =
            notes.iter().any(|note| note.path == path && note.reason.contains("runs once"));
        assert!(has_note, "{path} in {notes:?}");
    }
}

#[test]
fn zero_replica_job_is_paused_and_invalid_values_are_reported() {
    let once =
        |replicas: u32| json!({"image": "x", "restart": "no", "deploy": {"replicas": replicas}});
    let web = json!({"image": "x", "expose": ["web"], "security_opt": ["label=disabled"]});
    let services = json!({"off": once(0), "one": once(1), "two": once(2), "web": web});
    let (objects, notes) = objects(&project(json!({"services": services})));
    let pods = |job: &str| {
        let spec = &object(&objects, job)["spec"];
        ["parallelism", "completions"].map(|key| spec.get(key).and_then(Value::as_u64))
    };
    assert_eq!(pods("Job/off"), [Some(0), None]);
    assert_eq!(pods("Job/one"), [None, None]);
    assert_eq!(pods("Job/two"), [Some(2), Some(2)]);
    for key in ["expose", "security_opt"] {
        let path = format!("services.web.{key}");
        assert!(notes.iter().any(|note| note.path == path), "{path} in {notes:?}");
    }
}

#[test]
fn host_mode_port_without_published_is_reported() {
    let project = project(json!({"services": {"web": {"image": "x", "ports": [
        {"target": 80, "mode": "host"}, {"target": 81, "published": "8081", "mode": "host"}]}}}));
    let (objects, notes) = objects(&project);
    let port = |n: usize| {
        let at = format!("{POD}/containers/0/ports/{n}/hostPort");
        object(&objects, "Deployment/web").pointer(&at).and_then(Value::as_u64)
    };
    assert_eq!((port(0), port(1)), (None, Some(8081)));
    let matching = notes.iter().filter(|note| note.path == "services.web.ports.mode");
    let reasons: Vec<&str> = matching.map(|note| note.reason.as_str()).collect();
    assert_eq!(reasons, ["port 80 is not opened on the node, as there is no `published` port"]);
}

#[test]
fn gang_is_reported_as_unsupported() {
    let deploy = json!({"mode": "replicated-job", "replicas": 2});
    let train = json!({"image": "a", "x-gang": true, "deploy": deploy});
    let (_, notes) = objects(&project(json!({"services": {"train": train}})));
    assert!(notes.iter().any(|note| note.path == "services.train.x-gang"), "{notes:?}");
}

#[test]
fn secret_build_arguments_stay_out_of_the_migration_page() {
    let build = json!({"context": "/app", "args": {"NPM_TOKEN": "s3cr3t-value", "VERSION": "2"}});
    let page = migration_page(&project(json!({"services": {"web": {"build": build}}})));
    assert!(page.contains("docker compose -p app build web"), "{page}");
    assert!(!page.contains("s3cr3t"), "{page}");
}

fn migration_page(project: &Project) -> String {
    let files = export(&loaded(project), &FakeDisk::default(), &Options::default()).files;
    files.into_iter().find(|file| file.path == "MIGRATION.md").unwrap().text
}

#[test]
fn dependency_without_replicas_does_not_run() {
    let awaited =
        json!({"migrate": {"condition": "service_completed_successfully", "required": true}});
    let (objects, _) = objects(&project(json!({"services": {
        "web": {"image": "a", "depends_on": awaited},
        "migrate": {"image": "a", "scale": 0},
    }})));
    assert!(objects.values().all(|one| one.pointer(&format!("{POD}/initContainers")).is_none()));
    assert!(objects.values().any(|one| one["spec"]["parallelism"] == 0));
}

#[test]
fn filled_template_is_reported() {
    let web = json!({"image": "a", "environment": {"NAME": "{{.Task.Name}}"}});
    let (_, notes) = objects(&project(json!({"services": {"web": web}})));
    assert_reason(&notes, "services.web.environment", "unlike in Docker Compose");
}

#[test]
fn limit_without_reservation_is_reported() {
    let (_, notes) = objects(&project(json!({"services": {"web": {"image": "a", "cpus": 3}}})));
    assert_reason(&notes, "services.web", "reserves a limit");
}
