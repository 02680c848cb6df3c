//! Which certificates are used, and which are ordered when.

use super::*;
use crate::testing::{Cluster, host, host_number};
use muster_model::{KeyPair, OrderFailure, Ordered, Proof, Route, SiteRoute};

const DIRECTORY: &str = "https://ca.example/dir";
const DAY: u64 = 24 * 3600;
const NOW: WallSeconds = WallSeconds(1000 * DAY);

fn sites(routes: &[(&str, RouteTls)]) -> Sites {
    let site = |(host, tls): &(&str, RouteTls)| SiteRoute {
        app: "shop".into(),
        service: "web".into(),
        route: Route { hosts: [(*host).to_owned()].into(), tls: *tls, ..Route::default() },
        replicas: BTreeMap::new(),
        sleeps: false,
        requests_max: None,
        others: BTreeMap::new(),
    };
    Sites { routes: routes.iter().map(site).collect() }
}

fn public(hosts: &[&str]) -> BTreeMap<String, Visibility> {
    hosts.iter().map(|host| ((*host).to_owned(), Visibility::Public)).collect()
}

fn account() -> AcmeAccount {
    AcmeAccount {
        email: "anna@example.org".to_owned(),
        directory: DIRECTORY.to_owned(),
        directory_ca: None,
        dns_command: None,
        dns_provider: None,
        wildcards: Default::default(),
        url: String::new(),
        key: String::new(),
        changed: WallSeconds(0),
    }
}

fn with_dns_hook() -> AcmeAccount {
    AcmeAccount { dns_command: Some("/etc/muster/dns".to_owned()), ..account() }
}

/// Returns a certificate for 90 days, of which `used` are over.
fn certificate(names: &[&str], used: u64, directory: Option<&str>) -> Certificate {
    Certificate {
        pair: KeyPair { chain: names.concat(), key: String::new() },
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        begins: WallSeconds(NOW.0 - used * DAY),
        ends: WallSeconds(NOW.0 + (90 - used) * DAY),
        issuer: "CA".to_owned(),
        ordered: directory.map(|url| Ordered { directory: url.to_owned(), proof: Proof::Http }),
    }
}

fn entries(all: &[Certificate]) -> Entries {
    let entry = |cert: &Certificate| {
        let entry = CertificateEntry { certificate: Some(cert.clone()), failure: None };
        (cert.names.first().unwrap().clone(), entry)
    };
    all.iter().map(entry).collect()
}

fn failure(times: u32, at: u64, retry: u64) -> CertificateEntry {
    let reason = "the connection was refused".to_owned();
    let failure = OrderFailure { times, at: WallSeconds(at), retry: WallSeconds(retry), reason };
    CertificateEntry { certificate: None, failure: Some(failure) }
}

/// Returns the steps as text.
fn next_steps(account: &AcmeAccount, hosts: &[&str], entries: &Entries) -> Vec<String> {
    let steps = steps(account, &public(hosts), entries, &BTreeMap::new(), NOW).into_iter();
    let text = |step| match step {
        Step::Order(Order { host, proof, renews }) => {
            format!("{}{host} by {proof:?}", if renews { "renew " } else { "" })
        }
        Step::AskWindow(host) => format!("ask about {host}"),
    };
    steps.map(text).collect()
}

#[test]
fn private_names_get_local_certificates() {
    for name in [
        "localhost",
        "nas",
        "nas.local",
        "a.b.lan",
        "x.home.arpa",
        "app.localhost",
        "db.internal",
        "a.test",
        "shop.example",
        "192.0.2.1",
        "[fd00::1]",
        "fd00::1",
        "*.lan",
        "*.com",
    ] {
        assert!(!is_public(name), "{name}");
    }
    for name in ["example.org", "a.example.com", "*.example.org", "wlan.de", "mylocal.net"] {
        assert!(is_public(name), "{name}");
    }
}

#[test]
fn only_a_private_acme_server_gets_orders_for_private_names() {
    let mut routes = vec![("own.lan", RouteTls::Local)];
    routes.extend(
        ["nas.lan", "db.internal", "a.localhost", "10.0.0.1"].map(|host| (host, RouteTls::Https)),
    );
    let ordered = |directory: &str, ca: Option<&str>| {
        let (directory, directory_ca) = (directory.to_owned(), ca.map(str::to_owned));
        let account = AcmeAccount { directory, directory_ca, ..account() };
        let mut all = needed_with(&sites(&routes), Some(&account));
        all.retain(|_, visibility| *visibility == Visibility::Public);
        all
    };
    let private = public(&["nas.lan", "db.internal"]);
    assert_eq!(ordered("https://acme-v02.api.letsencrypt.org/directory", None), public(&[]));
    assert_eq!(ordered("https://ca.example.org/dir", Some("PEM")), private);
    assert_eq!(ordered("https://ca.lan:9000/acme/directory", None), private);
    assert_eq!(ordered("https://10.0.0.2/dir", None), private);
}

#[test]
fn only_tls_routes_need_a_certificate() {
    let sites = sites(&[
        ("a.example.org", RouteTls::Https),
        ("b.example.org", RouteTls::Http),
        ("c.example.org", RouteTls::Passthrough),
        ("d.example.org", RouteTls::Local),
        ("d.example.org", RouteTls::Https),
        ("nas.lan", RouteTls::Https),
    ]);
    let found: Vec<(String, Visibility)> = needed(&sites).into_iter().collect();
    let expected = [
        ("a.example.org", Visibility::Public),
        ("d.example.org", Visibility::Local),
        ("nas.lan", Visibility::Local),
    ];
    assert_eq!(found, expected.map(|(host, visibility)| (host.to_owned(), visibility)));
}

#[test]
fn custom_certificates_win_and_expired_ones_are_ignored() {
    let known = entries(&[
        certificate(&["*.example.org", "example.org"], 89, None),
        certificate(&["a.example.org"], 1, Some(DIRECTORY)),
        certificate(&["b.example.net"], 1, Some(DIRECTORY)),
        certificate(&["old.example.net"], 90, None),
    ]);
    let used = |host, visibility| {
        chosen(&known, host, visibility, NOW).map(|cert| cert.names.first().unwrap().as_str())
    };
    assert_eq!(used("a.example.org", Visibility::Public), Some("*.example.org"));
    assert_eq!(used("a.example.org", Visibility::Local), Some("*.example.org"));
    assert_eq!(used("b.example.net", Visibility::Public), Some("b.example.net"));
    for (host, visibility) in [
        ("b.example.net", Visibility::Local),
        ("a.b.example.org", Visibility::Public),
        ("old.example.net", Visibility::Public),
    ] {
        assert_eq!(used(host, visibility), None, "{host}");
    }
}

#[test]
fn missing_or_expiring_certificates_are_ordered() {
    let known = entries(&[
        certificate(&["new.example.org"], 1, Some(DIRECTORY)),
        certificate(&["old.example.org"], 61, Some(DIRECTORY)),
        certificate(&["other.example.org"], 1, Some("https://staging.example/dir")),
        certificate(&["own.example.org"], 80, None),
    ]);
    let hosts = [
        "new.example.org",
        "none.example.org",
        "old.example.org",
        "other.example.org",
        "own.example.org",
    ];
    let expected = [
        "none.example.org by Http",
        "renew old.example.org by Http",
        "other.example.org by Http",
        "ask about new.example.org",
    ];
    assert_eq!(next_steps(&account(), &hosts, &known), expected);
}

#[test]
fn wildcard_needs_a_dns_hook_and_covers_other_sites() {
    let hosts = ["*.example.org", "a.example.org", "example.org"];
    let expected = ["a.example.org by Http", "example.org by Http"];
    assert_eq!(next_steps(&account(), &hosts, &Entries::new()), expected);
    let expected = ["*.example.org by Dns", "example.org by Dns"];
    assert_eq!(next_steps(&with_dns_hook(), &hosts, &Entries::new()), expected);
    let found = |account: &AcmeAccount, host| {
        problem(Some(account), &public(&hosts), &Entries::new(), host, NOW)
    };
    assert_eq!(found(&account(), "*.example.org"), Some(Problem::NeedsProgram));
    assert_eq!(found(&account(), "a.example.org"), None);
    assert_eq!(found(&with_dns_hook(), "*.example.org"), None);
}

#[test]
fn failed_order_backs_off_and_switches_port() {
    let hosts = ["a.example.org", "b.example.org"];
    let with = |entry: CertificateEntry| Entries::from([("a.example.org".to_owned(), entry)]);
    let waiting = with(failure(1, NOW.0 - 10, NOW.0 + 50));
    assert_eq!(next_steps(&account(), &hosts, &waiting), ["b.example.org by Http"]);
    let again = with(failure(1, NOW.0 - 60, NOW.0));
    let expected = ["b.example.org by Http", "a.example.org by Tls"];
    assert_eq!(next_steps(&account(), &hosts, &again), expected, "the others come first");
    let third = with(failure(2, NOW.0 - 600, NOW.0));
    assert_eq!(next_steps(&account(), &hosts[..1], &third), ["a.example.org by Http"]);
    // A user has changed the settings, and the clock was set back.
    let changed = AcmeAccount { changed: NOW, ..account() };
    assert_eq!(next_steps(&changed, &hosts[..1], &waiting), ["a.example.org by Tls"]);
    let later = with(failure(1, NOW.0 + DAY, NOW.0 + 2 * DAY));
    assert_eq!(next_steps(&account(), &hosts[..1], &later), ["a.example.org by Tls"]);
}

#[test]
fn backoff_grows_and_honors_retry_after() {
    let mut last = None;
    let mut pauses = Vec::new();
    for _ in 0..7 {
        let next = failed(last.as_ref(), NOW, String::new(), None);
        pauses.push(next.retry.0 - NOW.0);
        last = Some(next);
    }
    assert_eq!(pauses, [60, 600, 3600, 6 * 3600, DAY, DAY, DAY]);
    let backoff_days = |days| {
        let pause = Some(Duration::from_secs(days * DAY));
        (failed(None, NOW, String::new(), pause).retry.0 - NOW.0) / DAY
    };
    assert_eq!((backoff_days(2), backoff_days(4000)), (2, 7));
}

#[test]
fn renewal_follows_the_ca_window() {
    let cert = certificate(&["a.example.org"], 10, Some(DIRECTORY));
    let (known, hosts) = (entries(std::slice::from_ref(&cert)), public(&["a.example.org"]));
    let with = |start: u64, end: u64, until: u64| {
        let suggested = Some((WallSeconds(start), WallSeconds(end)));
        let window = Window { of: cert.ends, suggested, until: WallSeconds(until) };
        let windows = BTreeMap::from([("a.example.org".to_owned(), window)]);
        steps(&account(), &hosts, &known, &windows, NOW)
    };
    assert_eq!(with(NOW.0 + DAY, NOW.0 + 2 * DAY, NOW.0 + 1), []);
    let step = Step::AskWindow("a.example.org".to_owned());
    assert_eq!(with(NOW.0 + DAY, NOW.0 + 2 * DAY, NOW.0), [step]);
    let order = Order { host: "a.example.org".to_owned(), proof: Proof::Http, renews: true };
    assert_eq!(with(NOW.0 - 2 * DAY, NOW.0 - DAY, NOW.0 + 1), [Step::Order(order)]);
}

#[test]
fn certificate_problems_are_reported() {
    let hosts = public(&["a.example.org", "b.example.org", "c.example.org", "d.example.org"]);
    let mut known = entries(&[
        certificate(&["a.example.org"], 80, None),
        certificate(&["b.example.org"], 90, None),
        certificate(&["c.example.org"], 70, None),
    ]);
    known.insert("d.example.org".to_owned(), failure(1, NOW.0, NOW.0 + 60));
    let found = |account: Option<&AcmeAccount>, host| problem(account, &hosts, &known, host, NOW);
    assert_eq!(found(None, "a.example.org"), Some(Problem::Expires));
    assert_eq!(found(None, "b.example.org"), Some(Problem::Expired));
    assert_eq!(found(None, "c.example.org"), None);
    let reason = "the connection was refused".to_owned();
    let failed = Problem::Failed { reason, retry: WallSeconds(NOW.0 + 60) };
    assert_eq!(found(Some(&account()), "d.example.org"), Some(failed));
    assert_eq!(found(None, "d.example.org"), None, "nothing is ordered any more");
}

#[test]
fn only_unused_entries_are_deleted() {
    let mut known = entries(&[
        certificate(&["valid.example.org"], 1, Some(DIRECTORY)),
        certificate(&["expired.example.org"], 90, Some(DIRECTORY)),
        certificate(&["own.example.org"], 90, None),
        certificate(&["site.example.org"], 90, Some(DIRECTORY)),
    ]);
    known.insert("failed.example.org".to_owned(), failure(1, 0, 0));
    let found = obsolete(&public(&["site.example.org"]), &known, NOW);
    assert_eq!(found, ["expired.example.org", "failed.example.org"]);
}

#[test]
fn one_live_ingress_host_orders_certificates() {
    let mut cluster = Cluster::new(3);
    let first = |cluster: &Cluster| cluster.look(|view| orderer(view).cloned());
    let before = first(&cluster).unwrap();
    let index = host_number(&before);
    cluster.change(index, |facts| facts.ingress = false);
    assert_ne!(first(&cluster), Some(before), "an older version");
    cluster.change(index, |facts| facts.ingress = true);
    cluster.kill(2);
    cluster.kill(3);
    assert_eq!(first(&cluster), Some(host(1)));
}

#[test]
fn local_certificate_renews_at_half_its_lifetime() {
    let due = |used| is_local_due(&certificate(&["nas.lan"], used, None), NOW);
    assert!(!due(44) && due(45));
    let later = WallSeconds(NOW.0 - 2 * DAY);
    assert!(is_local_due(&certificate(&["nas.lan"], 1, None), later), "the clock was set back");
}
