//! Sites: what the settings of a service become, and what becomes of those that the ingress cannot serve.

use serde_json::{Value, json};

use super::super::*;
use super::{context, project, translate_app, web};
use muster_model::Route;

const ANNA: &str = "anna:$2y$04$abcdefghijklmnopqrstuu/LVz6MZlItEy42I2juLihZ66HnQx/cy";
const BOB: &str = "bob:{SHA}W8r/fyL/UzygmbNAjq2HbA67qac=";

/// Translates the services of a project.
#[track_caller]
fn translated(services: Value) -> Translation {
    translate_app(json!({"services": services}))
}

/// Returns the routes of a service that are closed, or the others. They have no origin and no rank.
fn routes_of(translation: &Translation, service: &str, is_closed: bool) -> Vec<Value> {
    let deployment = &translation.revision.deployments[&ServiceName::new(service)];
    let route = |route: &Route| {
        let plain = Route { origin: <_>::default(), rule: None, ..route.clone() };
        let mut value = serde_json::to_value(plain).unwrap();
        if let Some(matcher) = route.matcher() {
            value["matcher"] = json!(matcher);
        }
        if is_closed {
            value
                .as_object_mut()
                .unwrap()
                .retain(|key, _| !matches!(key.as_str(), "filters" | "port"));
        }
        value
    };
    deployment.routes.iter().filter(|route| route.is_closed() == is_closed).map(route).collect()
}

/// Returns the routes that a service serves.
fn routes(translation: &Translation, service: &str) -> Vec<Value> {
    routes_of(translation, service, false)
}

/// Returns the closed routes of a service with these labels.
fn closed(labels: Value) -> Vec<Value> {
    routes_of(&translate(&web(json!({"labels": labels})), &context()), "web", true)
}

/// Returns all notes and refusals, except informative ones.
fn messages(translation: &Translation) -> Vec<String> {
    let all = translation.notes.iter().chain(&translation.refusals);
    let all = all.filter(|note| note.verdict != Verdict::Done);
    all.map(|note| format!("{} {}: {}", note.verdict, note.path, note.reason)).collect()
}

/// Returns the routes of a service with these labels. Nothing may be lost.
#[track_caller]
fn label_routes(labels: Value) -> Vec<Value> {
    let translation = translate(&web(json!({"labels": labels})), &context());
    assert_eq!(messages(&translation), [""; 0]);
    routes(&translation, "web")
}

/// Returns the routes of a service with these labels, and what is said.
fn lossy(labels: Value) -> (Vec<Value>, Vec<String>) {
    let translation = translate(&web(json!({"labels": labels})), &context());
    (routes(&translation, "web"), messages(&translation))
}

/// Labels of a Traefik router `r` for `a.de` with HTTPS, and others.
fn traefik(others: Value) -> Value {
    let mut labels = json!({
        "traefik.enable": "true",
        "traefik.http.routers.r.rule": "Host(`a.de`)",
        "traefik.http.routers.r.entrypoints": "websecure",
    });
    for (key, value) in others.as_object().unwrap() {
        labels[format!("traefik.http.{key}")] = value.clone();
    }
    labels
}

#[test]
fn route_targets_the_container_port() {
    let port = |mut service: Value| {
        service["x-ingress"] = json!("a.de");
        let translation = translate(&web(service), &context());
        assert_eq!(translation.refusals, []);
        routes(&translation, "web")[0].get("port").and_then(Value::as_u64)
    };
    let published = |ports: &[u16]| {
        let port = |port: &u16| json!({"target": port, "published": (port + 1000).to_string()});
        json!({"ports": ports.iter().map(port).collect::<Vec<_>>()})
    };
    assert_eq!(port(json!({})), None);
    assert_eq!(port(json!({"expose": ["9000"]})), Some(9000));
    assert_eq!(port(json!({"expose": ["9000", "53/udp"]})), Some(9000));
    assert_eq!(port(published(&[9000, 3000, 8080])), Some(8080));
    assert_eq!(port(published(&[9000, 9001])), None);
    let translation = translate(&web(json!({"x-ingress": "a.de/x"})), &context());
    let note = &translation.notes[0];
    assert_eq!((note.path.as_str(), note.verdict), ("services.web.x-ingress", Verdict::Done));
    assert_eq!(note.reason, "muster serves `https://a.de/x`");
}

#[test]
fn traefik_routers_become_routes() {
    assert_eq!(label_routes(traefik(json!({}))), [json!({"hosts": ["a.de"]})]);
    let port = json!({"services.s.loadbalancer.server.port": "81",
        "services.s.loadbalancer.server.scheme": "https",
        "services.s.loadbalancer.sticky.cookie": "true"});
    let expected = json!({"hosts": ["a.de"], "port": 81, "upstream": "https",
        "filters": {"sticky": "muster_replica"}});
    assert_eq!(label_routes(traefik(port)), [expected]);
    let http = json!({"hosts": ["a.de"], "tls": "http"});
    let https = json!({"hosts": ["a.de"]});
    let both = json!({"Traefik.HTTP.Routers.R.Rule": "Host(`a.de`)"});
    assert_eq!(label_routes(both), [https.clone(), http.clone()]);
    assert_eq!(label_routes(traefik(json!({"routers.r.entrypoints": "web"}))), [http]);
    let tls = json!({"routers.r.entrypoints": "web", "routers.r.tls.certresolver": "le"});
    assert_eq!(label_routes(traefik(tls)), [https]);
    let priority = traefik(json!({"routers.r.priority": "5", "routers.q.rule": "Host(`b.de`)",
        "routers.q.tls": "true"}));
    let priorities = label_routes(priority);
    assert_eq!(priorities.iter().map(|it| &it["priority"]).collect::<Vec<_>>(), [12, 5]);
    assert_eq!(
        label_routes(json!({"traefik.enable": "false", "traefik.http.routers.r.rule": "x"})),
        [Value::Null; 0]
    );
    let tcp = json!({"traefik.tcp.routers.db.rule": "HostSNI(`db.a.de`)",
        "traefik.tcp.routers.db.tls.passthrough": "true",
        "traefik.tcp.services.db.loadbalancer.proxyprotocol.version": "2",
        "traefik.tcp.services.db.loadbalancer.server.port": "5432"});
    let expected = json!({"hosts": ["db.a.de"], "port": 5432, "tls": "passthrough",
        "filters": {"proxy_protocol": true}});
    assert_eq!(label_routes(tcp), [expected]);
}

#[test]
fn middlewares_become_filters() {
    let filters = |middlewares: Value| {
        let mut all = json!({});
        let mut names = Vec::new();
        for (index, (key, value)) in middlewares.as_object().unwrap().iter().enumerate() {
            all[format!("middlewares.m{index}.{key}")] = value.clone();
            names.push(format!("m{index}@docker"));
        }
        all["routers.r.middlewares"] = json!(names.join(","));
        label_routes(traefik(all))[0]["filters"].clone()
    };
    let cases = [
        (json!({"basicauth.users": format!("{ANNA},{BOB}")}), json!({"users": [ANNA, BOB]})),
        (json!({"compress": "true"}), json!({"compress": true})),
        (
            json!({"ipAllowList.sourceRange": "10.0.0.0/8, 1.2.3.4"}),
            json!({"clients": ["1.2.3.4/32", "10.0.0.0/8"]}),
        ),
        (
            json!({"forwardauth.address": "http://db:9091/x"}),
            json!({"forward_auth": {"address": "http://db:9091/x"}}),
        ),
        (
            json!({"stripprefix.prefixes": "/a,/b", "addprefix.prefix": "/c"}),
            json!({"strip_prefixes": ["/a", "/b"], "add_prefix": "/c"}),
        ),
        (
            json!({"headers.customrequestheaders.X-Scheme": "https"}),
            json!({"request_headers": {"x-scheme": "https"}}),
        ),
        (json!({"buffering.maxRequestBodyBytes": "50"}), json!({"body_max": 50})),
    ];
    for (middlewares, expected) in cases {
        assert_eq!(filters(middlewares.clone()), expected, "{middlewares}");
    }
    let hsts = json!({"routers.r.middlewares": "m", "middlewares.m.headers.stsSeconds": "60",
        "middlewares.m.headers.stsPreload": "true", "middlewares.m.headers.frameDeny": "true"});
    let headers = json!({"response_headers": {"strict-transport-security": "max-age=60; preload",
        "x-frame-options": "DENY"}});
    assert_eq!(label_routes(traefik(hsts))[0]["filters"], headers);
    let redirect = json!({"routers.r.middlewares": "c", "middlewares.c.chain.middlewares": "m",
        "middlewares.m.redirectregex.regex": "^https://www\\.(.*)",
        "middlewares.m.redirectregex.replacement": "https://$1",
        "routers.r.rule": "Host(`a.de`) || Host(`www.a.de`)"});
    let to = json!({"to": "https://a.de", "keep_path": true, "permanent": false});
    let www = json!({"hosts": ["www.a.de"], "filters": {"redirect": to}});
    assert_eq!(label_routes(traefik(redirect)), [json!({"hosts": ["a.de"]}), www]);
}

#[test]
fn https_redirect_needs_no_route() {
    let labels = traefik(json!({
        "routers.plain.rule": "Host(`a.de`)", "routers.plain.entrypoints": "web",
        "routers.plain.middlewares": "to-https",
        "middlewares.to-https.redirectscheme.scheme": "https",
    }));
    assert_eq!(label_routes(labels), [json!({"hosts": ["a.de"]})]);
}

#[test]
fn router_protection_is_never_dropped() {
    let (found, notes) = lossy(traefik(json!({"routers.r.middlewares": "authelia@consul"})));
    assert_eq!(found, [Value::Null; 0]);
    let expected = "ignored services.web.labels: router `r` is left out: its middleware \
                    `authelia@consul` is not defined in this project, and could protect it; requests \
                    that it might match are refused";
    assert_eq!(notes, [expected]);
    for (key, value) in [
        ("basicauth.usersfile", "/users"),
        ("basicauth.users", "anna:secret"),
        ("ipallowlist.sourcerange", ""),
        ("digestauth.users", "a:b:c"),
        ("forwardauth.address", "http://authelia:9091/"),
        ("plugin.bouncer.enabled", "true"),
        ("replacepath.path", "/public"),
        ("chain.middlewares", "m"),
        ("chain.middleware", "m"),
        ("headers.allowedhosts", "b.de"),
    ] {
        let mut labels = json!({"routers.r.middlewares": "m"});
        labels[format!("middlewares.m.{key}")] = json!(value);
        let (found, notes) = lossy(traefik(labels.clone()));
        assert_eq!((found.len(), notes.len()), (0, 1), "{key}: {notes:?}");
        assert_eq!(closed(traefik(labels)), [json!({"hosts": ["a.de"]})], "{key}");
    }
}

#[test]
fn untranslatable_protected_router_fails_closed() {
    let admin = json!({"hosts": ["a.de"], "paths": [{"prefix": "/admin"}]});
    let whole = json!({"hosts": ["a.de"]});
    let rule = "Host(`a.de`) && PathPrefix(`/admin`)";
    for (rule, (option, value), expected) in [
        (rule, ("middlewares", "authelia@consul"), Some(&admin)),
        (rule, ("middleware", "pw"), Some(&admin)),
        (rule, ("service", "noop@internal"), Some(&admin)),
        (rule, ("tls.options", "mtls@file"), Some(&admin)),
        (&format!("{rule} && !Country(`DE`)"), ("middlewares", "pw"), Some(&admin)),
        ("Host(`a.de`) && PathRegexp(`\\pL`)", ("middlewares", "pw"), Some(&whole)),
        ("Host(`a.de`) && (", ("middlewares", "pw"), Some(&whole)),
        ("Host(`a.de`) && Country(`DE`)", ("priority", "0"), None),
    ] {
        let mut labels = json!({"routers.admin.rule": rule, "routers.admin.tls": "true",
            "middlewares.pw.basicauth.users": ANNA});
        labels[format!("routers.admin.{option}")] = json!(value);
        let (found, notes) = lossy(traefik(labels.clone()));
        assert_eq!((found.len(), notes.len()), (1, 1), "{labels}: {notes:?}");
        assert_eq!(closed(traefik(labels.clone())).first(), expected, "{labels}");
    }
}

#[test]
fn protected_router_on_unknown_entry_point_closes_unscoped_routers() {
    let labels = |entry_points: &str| {
        traefik(
            json!({"routers.r.entrypoints": entry_points, "middlewares.pw.basicauth.users": ANNA,
            "routers.admin.rule": "Host(`a.de`) && Path(`/admin`)", "routers.admin.tls": "true",
            "routers.admin.entrypoints": "secure", "routers.admin.middlewares": "pw"}),
        )
    };
    assert_eq!(closed(labels("")), [json!({"hosts": ["a.de"], "paths": [{"exact": "/admin"}]})]);
    assert_eq!(closed(labels("websecure")), [Value::Null; 0]);
}

#[test]
fn protected_router_of_an_unreachable_service_stays_closed() {
    let labels =
        traefik(json!({"routers.r.middlewares": "pw", "middlewares.pw.basicauth.users": ANNA}));
    let service = json!({"network_mode": "service:db", "labels": labels});
    let translation = translate(&web(service), &context());
    assert_eq!(routes_of(&translation, "web", true), [json!({"hosts": ["a.de"]})]);
}

#[test]
fn conditions_beyond_hosts_and_paths_become_a_matcher() {
    let rule = "Host(`a.de`) && PathPrefix(`/admin`) && !ClientIP(`192.168.0.0/16`)";
    let matcher =
        json!({"all": [{"path_prefix": "/admin"}, {"not": {"client": "192.168.0.0/16"}}]});
    let expected = json!({"hosts": ["a.de"], "paths": [{"prefix": "/admin"}], "matcher": matcher});
    assert_eq!(label_routes(traefik(json!({"routers.r.rule": rule}))), [expected]);
}

#[test]
fn excessive_label_expansion_is_refused() {
    let hosts: Vec<String> = (0..150).map(|n| format!("h{n}.de")).collect();
    let rule = hosts.iter().map(|host| format!("Host(`{host}`)")).collect::<Vec<_>>().join("||");
    let large = "x".repeat(200_000);
    for labels in [
        traefik(json!({"routers.r.rule": rule, "routers.r.middlewares": "m",
            "middlewares.m.headers.customrequestheaders.A": large})),
        json!({"caddy": hosts.join(" "), "caddy.reverse_proxy": "{{upstreams}}", "caddy.header.A": large}),
    ] {
        let (found, notes) = lossy(labels);
        let refusal = "refused services: labels for proxies can expand to at most 16 MiB of routes";
        assert!(found.is_empty() && notes.contains(&refusal.to_owned()), "{notes:?}");
    }
}

#[test]
fn removeheader_hides_the_password_from_the_container() {
    let labels =
        traefik(json!({"routers.r.middlewares": "pw", "middlewares.pw.basicauth.users": ANNA,
        "middlewares.pw.basicauth.removeheader": "true"}));
    assert_eq!(label_routes(labels)[0]["filters"]["request_headers"], json!({"authorization": ""}));
}

#[test]
fn caddy_guards_apply_to_the_requests_of_their_matcher() {
    let labels = json!({"caddy": "a.de", "caddy.reverse_proxy": "{{upstreams}}",
        "caddy.basic_auth": "/Admin/*", "caddy.basic_auth.anna": &ANNA[5..], "caddy.respond": "/internal* 403"});
    let (found, notes) = lossy(labels.clone());
    let admin = json!({"hosts": ["a.de"], "paths": [{"prefix": "/admin/"}], "port": 80,
        "filters": {"users": [ANNA]}});
    assert_eq!(found, [admin, json!({"hosts": ["a.de"], "port": 80})]);
    assert_eq!(closed(labels), [json!({"hosts": ["a.de"], "paths": [{"prefix": "/internal"}]})]);
    let expected = "ignored services.web.labels: site `a.de` refuses some requests: `respond` is \
                    not supported here, and could protect it";
    assert_eq!(notes, [expected]);
}

#[test]
fn dropped_optional_features_are_reported() {
    let (found, notes) = lossy(traefik(json!({
        "routers.r.middlewares": "retry,dav", "middlewares.retry.retry.attempts": "4",
        "middlewares.dav.replacepathregex.regex": "^/.well-known/ca(l|rd)dav",
    })));
    assert_eq!(found, [json!({"hosts": ["a.de"]})]);
    let expected = "approximated services.web.labels: router `r` works without \
                    `replacepathregex`, `retry`";
    assert_eq!(notes, [expected]);
    for labels in [
        json!({"traefik.enable": "true"}),
        json!({"traefik.frontend.rule": "Host:a.de"}),
        json!({"traefik.http.routers.r.rule": "Host(`a.de`) && Country(`DE`)"}),
        traefik(json!({"routers.r.entrypoints": "internal"})),
        traefik(json!({"routers.r.service": "api@internal"})),
        json!({"traefik.tcp.routers.r.rule": "HostSNI(`*`)", "traefik.tcp.routers.r.entrypoints": "mqtt"}),
        json!({"caddy": "a.de", "caddy.import": "auth", "caddy.reverse_proxy": "{{upstreams}}"}),
        json!({"caddy": "a.de:8443", "caddy.reverse_proxy": "{{upstreams}}"}),
        json!({"caddy": "a.de", "caddy.reverse_proxy": "other:80"}),
    ] {
        let (found, notes) = lossy(labels.clone());
        assert_eq!((found.len(), notes.len()), (0, 1), "{labels}: {notes:?}");
        assert!(notes[0].starts_with("ignored services.web.labels: "), "{notes:?}");
    }
}

#[test]
fn caddy_sites_become_routes() {
    let cases = [
        (json!({"caddy.reverse_proxy": "{{upstreams 8080}}"}), json!([{"port": 8080}])),
        (
            json!({"caddy.reverse_proxy": "{{upstreams https}}"}),
            json!([{"port": 443, "upstream": "https"}]),
        ),
        (
            json!({"caddy.reverse_proxy": "{{upstreams https 8443}}"}),
            json!([{"port": 8443, "upstream": "https"}]),
        ),
        (
            json!({"caddy.reverse_proxy": "/api/* h2c://{{upstreams 81}}", "caddy.tls": "internal"}),
            json!([{"port": 81, "upstream": "h2c", "paths": [{"prefix": "/api/"}], "tls": "local"}]),
        ),
        (
            json!({"caddy.0_handle_path": "/api/*", "caddy.0_handle_path.reverse_proxy": "{{upstreams 81}}",
                "caddy.1_handle.reverse_proxy": "{{upstreams 82}}", "caddy.basic_auth.anna": &ANNA[5..],
                "caddy.0_handle_path.header": "-Server"}),
            json!([
                {"port": 81, "paths": [{"prefix": "/api/"}], "filters": {"users": [ANNA],
                    "strip_prefixes": ["/api"], "response_headers": {"Server": ""}}},
                {"port": 82, "filters": {"users": [ANNA]}},
            ]),
        ),
        (
            json!({"caddy.encode": "gzip zstd", "caddy.reverse_proxy": "{{upstreams}}"}),
            json!([{"port": 80, "filters": {"compress": true}}]),
        ),
        (
            json!({"caddy.redir": "https://b.de{uri} permanent"}),
            json!([{"filters": {"redirect": {"to": "https://b.de", "keep_path": true, "permanent": true}}}]),
        ),
        (
            json!({"caddy.forward_auth": "db:9091", "caddy.forward_auth.uri": "/verify",
                "caddy.forward_auth.copy_headers": "Remote-User", "caddy.reverse_proxy": "{{upstreams}}",
                "caddy.header.X-Frame-Options": "\"DENY\""}),
            json!([{"port": 80, "filters": {"forward_auth": {"address": "http://db:9091/verify", "headers": ["Remote-User"]},
                "response_headers": {"X-Frame-Options": "DENY"}}}]),
        ),
    ];
    for (mut labels, mut expected) in cases {
        labels["caddy"] = json!("A.de");
        expected.as_array_mut().unwrap().iter_mut().for_each(|it| it["hosts"] = json!(["a.de"]));
        assert_eq!(json!(label_routes(labels.clone())), expected, "{labels}");
    }
    let two = json!({"caddy_0": "http://a.de", "caddy_0.reverse_proxy": "{{upstreams}}",
        "caddy_1": "b.de, c.de", "caddy_1.reverse_proxy": "{{upstreams}}"});
    let expected = [
        json!({"hosts": ["a.de"], "port": 80, "tls": "http"}),
        json!({"hosts": ["b.de", "c.de"], "port": 80}),
    ];
    assert_eq!(label_routes(two), expected);
}

#[test]
fn caddy_guards_cover_sites_with_the_same_host() {
    let site = |others: Value| {
        let mut labels = json!({"caddy": "a.de", "caddy.reverse_proxy": "{{upstreams}}"});
        labels.as_object_mut().unwrap().extend(others.as_object().unwrap().clone());
        json!({"image": "x", "labels": labels})
    };
    let found = |others: Value| {
        let translation = translated(json!({"a": site(json!({})), "b": site(others)}));
        (routes(&translation, "a").len(), routes(&translation, "b").len())
    };
    assert_eq!(found(json!({"caddy.header": "-Server"})), (1, 1));
    assert_eq!(found(json!({"caddy.basic_auth.anna": &ANNA[5..]})), (0, 1));
    assert_eq!(found(json!({"caddy.import": "auth"})), (0, 0));
}

#[test]
fn project_proxy_replaces_the_ingress() {
    let port = json!([{"target": 443, "published": "443"}]);
    let labelled = json!({"image": "x", "labels": traefik(json!({}))});
    for proxy in
        [json!({"image": "nginx", "ports": port}), json!({"image": "docker.io/traefik:v3"})]
    {
        let translation = translated(json!({"web": labelled, "proxy": proxy}));
        assert_eq!(routes(&translation, "web"), [Value::Null; 0]);
        assert_eq!(messages(&translation), [""; 0]);
        let note = &translation.notes[0];
        assert!(note.reason.contains("service `proxy`") && note.remedy.is_some(), "{note}");
    }
    let with_ingress = json!({"image": "x", "x-ingress": "a.de"});
    let translation =
        translated(json!({"web": with_ingress, "proxy": {"image": "nginx", "ports": port}}));
    let expected = "ignored services.web.x-ingress: service `proxy` publishes port 443, which muster's \
                    ingress needs";
    assert_eq!(messages(&translation), [expected]);
    let other = json!([{"target": 80, "published": "8080"}]);
    let translation =
        translated(json!({"web": with_ingress, "proxy": {"image": "nginx", "ports": other}}));
    assert_eq!(messages(&translation), [""; 0]);
}

#[test]
fn invalid_address_is_not_announced() {
    let with_ingress = json!({"x-ingress": {"host": "a.de", "port": "http"}});
    let translation = translate(&web(with_ingress), &context());
    assert_eq!((translation.notes.len(), translation.refusals.len()), (0, 1));
}

#[test]
fn unreachable_services_get_no_route() {
    for other in [
        json!({"network_mode": "host", "expose": ["80"]}),
        json!({"network_mode": "none"}),
        json!({"network_mode": "service:db"}),
        json!({"deploy": {"mode": "replicated-job"}}),
    ] {
        for (key, value) in [("x-ingress", json!("a.de")), ("labels", traefik(json!({})))] {
            let mut service = other.clone();
            service[key] = value;
            let translation = translate(&web(service), &context());
            assert_eq!(translation.refusals, [], "{other}");
            let actual = messages(&translation);
            let expected = format!("ignored services.web.{key}: ");
            let is_it = |it: &String| it.starts_with(&expected) && it.ends_with("no site");
            assert!(actual.iter().any(is_it), "{actual:?}");
        }
    }
    let job = json!({"image": "x", "x-ingress": "a.de", "triggers": {"manual": true}});
    let project = project(json!({"name": "app", "services": {}, "jobs": {"tidy": job}}));
    let notes = translate(&project, &context()).notes;
    assert!(notes.iter().any(|note| note.path == "jobs.tidy.x-ingress"), "{notes:?}");
}

#[test]
fn two_services_cannot_have_the_same_address() {
    let with_ingress = |value: Value| json!({"image": "x", "x-ingress": value});
    let a = with_ingress(json!(["a.de/api", "b.de"]));
    let found = |b: Value| messages(&translated(json!({"a": a, "b": b})));
    let expected =
        "refused services.b.x-ingress: `a` and `b` both have the address `https://a.de/api`";
    assert_eq!(found(with_ingress(json!("a.de/api/"))), [expected]);
    assert_eq!(found(with_ingress(json!(["a.de", "b.de/api"]))), [""; 0]);
    assert_eq!(found(with_ingress(json!({"host": "b.de", "tls": false}))), [""; 0]);
    let twice = translated(json!({"a": with_ingress(json!(["a.de", "a.de"]))}));
    assert_eq!(
        messages(&twice),
        ["refused services.a.x-ingress: it has the address `https://a.de` twice"]
    );
    // Files with labels ran before, so they run.
    let labelled = json!({"image": "x", "labels": traefik(json!({}))});
    let translation = translated(json!({"a": labelled, "b": labelled}));
    assert_eq!(translation.refusals, []);
    assert!(messages(&translation)[0].contains("`a` and `b` both have the address"));
}

#[test]
fn names_from_outside_the_project_are_left_to_the_cluster() {
    let labels = traefik(json!({
        "routers.r.middlewares": "a@file,b,c@swarm,sso,slow",
        "middlewares.sso.forwardauth.address": "http://login.auth/",
        "middlewares.slow.ratelimit.average": "5",
        "services.s.loadbalancer.server.url": "http://192.168.1.5:5000",
    }));
    let expected = json!({"hosts": ["a.de"], "server": "192.168.1.5:5000", "filters": {
        "middlewares": ["a@file", "b@docker", "c@docker"],
        "forward_auth": {"address": "http://login.auth/"}, "foreign_auth": true,
        "rate_limit": {"requests": 5, "period_ms": 1000, "burst": 1},
    }});
    assert_eq!(label_routes(labels)[0]["guarded"], expected);
}

#[test]
fn untranslatable_middleware_fails_closed() {
    let labels = json!({"traefik.http.middlewares.pw.basicauth.users": ANNA,
        "traefik.http.middlewares.odd.digestauth.users": "a:b:c"});
    let translation = translate(&web(json!({"labels": labels})), &context());
    let offered = &translation.revision.deployments[&ServiceName::new("web")].middlewares;
    assert_eq!(offered["pw"].filters.users, [ANNA]);
    assert!(offered["odd"].filters.problem.is_some());
}
