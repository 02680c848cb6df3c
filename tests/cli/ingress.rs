//! `muster ingress`, and certificates that a real agent gets from a real CA on loopback.

#[path = "../cluster/support/pebble.rs"]
mod pebble;

use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use muster::api::SubmitRequest;
use muster::api::client::Client;
use muster::logic::testing::{deployment, revision};
use muster::model::Route;

use crate::access::operators::Host;
use crate::harness::{Cluster, check, isolated, wait_until};
use pebble::{Checks, Pebble, serve_names};

const FILE: &str = "services: {web: {image: 'nginx:1.27'}}\n";
const SITE: &str = "photos.example.org";

#[test]
fn routes_are_listed_with_certificates_and_problems() {
    let cluster = Cluster::new(FILE);
    let table = "\
ADDRESS           APP    SERVICE   CERTIFICATE      EXPIRES
example.org       shop   web       of the cluster   renews itself
old.example.org   shop   web       of the cluster   renews itself
";
    let hint = "for certificates that all browsers trust, run `muster ingress set --email \
                you@example.org`\n";
    check(&cluster.run("ingress ls"), 0, table, hint);
    check(&cluster.run("ingress ls -q"), 0, "example.org\nold.example.org\n", "");
    let set = "ingress set --email anna@example.org";
    let message = "certificates are ordered from `https://ca.example/dir` for anna@example.org\n";
    check(&cluster.run(set), 0, "", message);
    let listed = cluster.run("ingress ls");
    assert!(listed.stdout.contains("Example CA"), "{listed:?}");
    let why = "warning: `old.example.org`: the connection was refused; next attempt at \
               2026-09-21T14:13:20Z\n";
    assert!(listed.stderr.starts_with(why), "{listed:?}");
    let format = cluster.run("ingress ls --format {{.Host}}:{{.Problem}}");
    let lines = "example.org:null\nold.example.org:the connection was refused\n";
    check(&format, 0, lines, "");
    assert_eq!(cluster.json("ingress ls --json")["sites"][0]["certificate"], "acme");
    let off = "certificates are no longer ordered; existing ones are used until they expire\n";
    check(&cluster.run("ingress set --off"), 0, "", off);
}

#[test]
fn settings_are_read_from_files() {
    let cluster = Cluster::new(FILE);
    cluster.sandbox.write("key", "c2VjcmV0\n");
    cluster.sandbox.write("ca.pem", "PEM");
    let line = "ingress set --email a@example.org --staging --directory-ca ca.pem --eab-key-id me \
                --eab-key-file key --dns-command /etc/muster/dns";
    cluster.succeeds(line);
    let set = cluster.agent.state().acme.clone().unwrap();
    assert!(set.directory.unwrap().contains("staging"));
    assert_eq!(set.directory_ca.as_deref(), Some("PEM"));
    assert_eq!(set.external.unwrap().key, "c2VjcmV0");
    assert_eq!(set.dns_command.as_deref(), Some("/etc/muster/dns"));
    for (line, message) in [
        ("ingress set --eab-key-id me", "--eab-key-file"),
        ("ingress set --off --email a@example.org", "--off"),
        ("ingress set --directory https://ca.example --staging", "--staging"),
    ] {
        let output = cluster.run(line);
        assert!(output.code == 2 && output.stderr.contains(message), "{line}: {output:?}");
    }
}

#[test]
fn certificates_are_added_and_removed() {
    let cluster = Cluster::new(FILE);
    let certificate = "-----BEGIN CERTIFICATE-----\naGVsbG8=\n-----END CERTIFICATE-----\n";
    let scope = "valid for these domains: example.org\n\
                 valid for these names and addresses: 10.0.0.0/8\n";
    check(&cluster.run("ingress ca"), 0, certificate, scope);
    cluster.sandbox.write("site.pem", certificate);
    cluster.sandbox.write("site.key", "key");
    let message = "the certificate for `example.org`, `www.example.org`, which expires at \
                 2100-01-01T00:00:00Z, is stored\n";
    check(&cluster.run("ingress certificate add --cert site.pem --key site.key"), 0, "", message);
    let listed = cluster.run("ingress ls");
    let note = "added certificate: `example.org`, expires at 2100-01-01T00:00:00Z";
    assert!(listed.stderr.contains(note), "{listed:?}");
    let wrong = cluster.run("ingress certificate add --cert site.key --key site.key");
    check(&wrong, 1, "", "error: there is no certificate in PEM\n");
    let none = cluster.run("ingress certificate add --cert none --key site.key");
    none.assert_exit(1, "cannot read `none`");
    let message = "the certificate `example.org` is removed\n";
    check(&cluster.run("ingress certificate rm example.org"), 0, "", message);
    assert_eq!(cluster.run("ingress certificate rm example.org").code, 1);
}

/// Starts a service with a site.
fn submit(host: &Host) {
    submit_sites(host, &[SITE]);
}

fn submit_sites(host: &Host, sites: &[&str]) {
    let mut web = deployment("nginx:1.27", 1);
    let hosts = sites.iter().map(|site| (*site).to_owned()).collect();
    web.routes = vec![Route { hosts, port: Some(80), ..Route::default() }];
    let request = SubmitRequest::new(revision(1, &[("web", web)]), None, "up");
    let client = Client::new(host.sandbox.socket());
    host.runtime.block_on(client.submit(&request)).unwrap();
}

/// Waits until the site's certificate has this origin.
#[track_caller]
fn wait_for(host: &Host, origin: &str) {
    wait_until(origin, || {
        let all = host.run("ingress ls --json").json();
        let site = &all["sites"][0];
        site["certificate"] == origin && site["expires"].is_u64() && site["problem"].is_null()
    });
}

#[test]
fn site_gets_cluster_acme_and_custom_certificates() {
    isolated(|| {
        let host = Host::initialized();
        assert!(host.run("ingress ca").stderr.contains("no ingress CA yet"));
        submit(&host);
        wait_for(&host, "local");
        assert!(host.run("ingress ca").stdout.starts_with("-----BEGIN CERTIFICATE-----\n"));

        let records = tempfile::tempdir().unwrap();
        let dns = Some(serve_names(Ipv4Addr::LOCALHOST, records.path()));
        let pebble = Pebble::start(&Checks { dns, ..Checks::default() });
        host.sandbox.write("ca.pem", &pebble.ca);
        let folder = records.path().display();
        let text = format!(
            "#!/bin/sh\ncase $1 in\npresent) printf %s \"$3\" >\"{folder}/$2\" ;;\ncleanup) rm \
             \"{folder}/$2\" ;;\nesac\n"
        );
        host.sandbox.write("dns", &text);
        let program = host.sandbox.project().join("dns");
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let (directory, program) = (pebble.directory(), program.display());
        let set = format!(
            "ingress set --email anna@example.org --directory {directory} --directory-ca ca.pem \
             --dns-command {program}"
        );
        host.succeeds(&set);
        wait_for(&host, "acme");
        let events = host.run("events").stdout;
        assert!(events.contains("obtained a certificate for `photos.example.org`"), "{events}");

        let own = rcgen::generate_simple_self_signed(vec![SITE.to_owned()]).unwrap();
        host.sandbox.write("own.pem", &own.cert.pem());
        host.sandbox.write("own.key", &own.signing_key.serialize_pem());
        host.succeeds("ingress certificate add --cert own.pem --key own.key");
        wait_for(&host, "own");
        host.succeeds(&format!("ingress certificate rm {SITE}"));
        wait_for(&host, "acme");
    });
}

#[test]
fn hosts_share_a_ca_and_report_failed_orders() {
    isolated(|| {
        let (one, two) = (Host::new(), Host::at(7401));
        one.succeeds("cluster init --name one");
        two.join(&one, "--name two");
        submit(&one);
        wait_for(&one, "local");
        wait_for(&two, "local");
        assert_eq!(one.run("ingress ca").stdout, two.run("ingress ca").stdout);
        let issuer = |host: &Host| host.json("ingress ls --json")["sites"][0]["issuer"].clone();
        two.succeeds("ingress ca rotate --only --name other.example.org");
        wait_until("self-signed certificates", || {
            issuer(&one) == "muster" && issuer(&two) == "muster"
        });
        one.succeeds("ingress ca rotate");
        wait_for(&one, "local");
        wait_for(&two, "local");
        wait_until("new certificates", || issuer(&one) != "muster" && issuer(&one) == issuer(&two));

        let records = tempfile::tempdir().unwrap();
        let dns = Some(serve_names(Ipv4Addr::LOCALHOST, records.path()));
        // Nobody listens there.
        let pebble = Pebble::start(&Checks { http: 1, tls: 1, dns, ..Checks::default() });
        two.sandbox.write("ca.pem", &pebble.ca);
        let directory = pebble.directory();
        let set = "ingress set --email anna@example.org --directory-ca ca.pem --directory";
        two.succeeds(&format!("{set} {directory}"));
        for host in [&one, &two] {
            wait_until("the reason", || {
                let told = host.run("ingress ls").stderr;
                told.contains("warning: `photos.example.org`: ") && told.contains("next attempt")
            });
            let told = host.run("ingress ls");
            assert!(!told.stderr.contains("cannot answer"), "both hosts answer: {told:?}");
            assert!(told.stdout.contains("of the cluster"), "the site works: {told:?}");
        }
    });
}

/// Returns true if curl accepts the dashboard's certificate for a name, trusting only the CA in a file.
fn is_trusted(host: &Host, file: &str, name: &str) -> bool {
    let options = ["--silent", "--noproxy", "*", "--connect-to", "::127.0.0.1:", "--cacert", file];
    let mut curl = Command::new("curl");
    curl.args(options).arg(format!("https://{name}:7443/")).current_dir(host.sandbox.project());
    curl.output().unwrap().status.success()
}

/// Waits until the sites, sorted by name, have these certificates: `true` for one of the CA.
#[track_caller]
fn wait_for_signed(host: &Host, expected: &[bool]) {
    wait_until("the certificates", || {
        let all = host.json("ingress ls --json");
        let issuers = all["sites"].as_array().unwrap().iter().map(|site| site["issuer"].as_str());
        let signed = issuers.flatten().map(|issuer| issuer.starts_with("muster web addresses"));
        signed.eq(expected.iter().copied())
    });
}

#[test]
fn name_outside_the_constraints_is_trusted_after_a_rotation() {
    isolated(|| {
        let host = Host::initialized();
        submit(&host);
        wait_for(&host, "local");
        let old = host.run("ingress ca");
        assert!(old.stderr.contains(SITE) && !old.stderr.contains("warning"), "{old:?}");
        host.sandbox.write("old.pem", &old.stdout);

        let enabled = host.run("dashboard enable --name admin.example.org");
        assert!(enabled.stderr.contains("not valid for `admin.example.org`"), "{enabled:?}");
        wait_until("the dashboard", || is_trusted(&host, "old.pem", "one"));
        assert!(!is_trusted(&host, "old.pem", "admin.example.org"));
        submit_sites(&host, &["later.example.org", "nas.lan", SITE, "shop"]);
        wait_for_signed(&host, &[false, true, true, false]);
        let warnings = host.run("ingress ls").stderr;
        assert_eq!(warnings.matches("is not valid for this name").count(), 3, "{warnings}");

        host.refuses("ingress ca rotate --name https://a.org", "is not a domain");
        assert_eq!(host.run("ingress ca").stdout, old.stdout);
        let rotated = host.json("ingress ca rotate --name example.net --json");
        assert!(rotated["permitted"]["domains"].to_string().contains("example.net"), "{rotated}");
        assert_eq!(rotated["uncovered"].to_string(), "[]");
        wait_for_signed(&host, &[true; 4]);
        host.sandbox.write("new.pem", &host.run("ingress ca").stdout);
        wait_until("the new certificate", || is_trusted(&host, "new.pem", "admin.example.org"));
        assert!(!is_trusted(&host, "old.pem", "one"));
    });
}

#[test]
fn middlewares_are_stored_whole_and_their_values_stay_hidden() {
    isolated(|| {
        let host = Host::initialized();
        let token = "middlewares:\n  all: {allow: lan, headers: {request: {X-Key: s3cret}}}\n";
        host.sandbox.write("m.yaml", &format!("{token}  bad: {{rate_limit: often}}\n"));
        host.run("ingress middleware add m.yaml").assert_exit(1, "`middlewares.bad.rate_limit`");
        host.run("ingress middleware default all").assert_exit(1, "has no middleware `all`");
        host.sandbox.write("m.yaml", token);
        host.succeeds("ingress middleware add m.yaml");
        let file = "services:\n  web:\n    image: nginx:1.27\n    x-ingress: {host: a.test, middlewares: all}\n    \
                    labels: {traefik.http.middlewares.m.headers.customrequestheaders.A: s3cret}\n";
        host.sandbox.write("site.yaml", file);
        host.succeeds("-p shop -f site.yaml up -d");
        host.run("ingress middleware default all --except shop/db").assert_exit(1, "`shop/db`");
        host.succeeds("ingress middleware default all@file");
        assert!(!host.succeeds("-p shop diff 1 2").stdout.contains("routes"));
        let table = "NAME   SETTINGS         DEFAULT\nall    allow, headers   yes\n";
        check(&host.run("ingress middleware ls"), 0, table, "");
        host.run("ingress middleware rm all").assert_exit(1, "is the default");

        let anna = crate::access::projects::member(&host, "anna", "deployer");
        anna.refuses("ingress middleware default --off", "concerns the whole cluster");
        anna.write("site.yaml", file);
        anna.succeeds("-p shop -f site.yaml up -d");
        let client = Client::new(host.sandbox.socket());
        let current = host.runtime.block_on(client.revision(&"shop".into())).unwrap();
        assert_eq!(current.sequence, 2, "the same file changes nothing");
        assert!(current.deployments.values().all(|web| web.routes[0].filters.has_default));

        host.sandbox.write("site.yaml", &file.replace("s3cret", "s3cret2"));
        host.succeeds("-p shop -f site.yaml up -d");
        let viewer = crate::access::projects::member(&host, "bob", "viewer");
        let reads = [
            viewer.succeeds("-p shop diff 1 3"),
            host.succeeds("ingress middleware ls --json"),
            host.succeeds("access audit"),
        ];
        assert!(!format!("{reads:?}").contains("s3cret"), "{reads:?}");
        host.succeeds("ingress middleware default --off");
        host.run("ingress middleware rm all").assert_exit(0, "`a.test` refuses requests");
    });
}
