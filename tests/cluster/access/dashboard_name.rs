//! The dashboard under a host name that leads to a floating address, with a certificate of another CA.

use std::path::PathBuf;

use muster::api::{FloatingAddressView, SignedIn};

use crate::network::sites::start_ca;
use crate::support::{Cluster, CommandOutput, LONG_TIMEOUT, SHORT_TIMEOUT, released, wait_for};

const NAME: &str = "muster.public.org";
const FLOATING: &str = "10.77.0.50";
/// Not the default port, which members could not publish anyway.
const PORT: u16 = 9443;

/// An external client that only trusts `ca.pem`.
struct Browser<'c> {
    cluster: &'c Cluster,
    folder: PathBuf,
}

impl Browser<'_> {
    fn muster(&self, host: &str, line: &str) -> CommandOutput {
        self.cluster.shell(host, &self.folder, &format!("MUSTER {line}"))
    }

    /// Sends a request for the name to an address. Returns the body and the status, which is `000` without a response.
    fn request(&self, (address, port): (&str, u16), path: &str, options: &str) -> String {
        let curl = format!(
            "curl -s -m 15 --connect-timeout 2 --cacert ca.pem -w ' %{{http_code}}' \
             --resolve {NAME}:{port}:{address} {options} https://{NAME}:{port}{path}"
        );
        self.cluster.shell("outside", &self.folder, &curl).stdout
    }

    #[track_caller]
    fn await_page(&self, address: &str) {
        wait_for(&format!("{address} has a trusted certificate"), LONG_TIMEOUT, || {
            self.request((address, PORT), "/", "").ends_with(" 200")
        });
    }

    fn use_link(&self, address: &str, link: &str) -> String {
        let (_, code) = link.split_once("#code=").expect("a link has a code");
        let body = format!(r#"-H 'content-type: application/json' -d '{{"code":"{code}"}}'"#);
        self.request((address, PORT), "/v1/session", &body)
    }
}

#[test]
fn link_and_session_work_under_a_trusted_name_when_its_host_fails() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let browser = Browser { cluster: &cluster, folder: cluster.folder("browser") };
    let directory = start_ca(&cluster, &browser.folder, FLOATING);
    for hosts in ["--on h2", "--on h1 --on h2"] {
        browser.muster("h1", &format!("network address add {FLOATING} {hosts}")).success();
    }
    let enable = format!("dashboard enable --port {PORT} --name {NAME}");
    browser.muster("h1", &enable).assert_exit(0, "no certificate that all browsers trust yet");
    let account = format!("--email a@public.org --directory {directory} --directory-ca cert.pem");
    browser.muster("h1", &format!("ingress set {account}")).success();
    browser.await_page(FLOATING);
    browser.await_page(&cluster.address("h1"));
    browser.muster("h1", &enable).assert_exit(0, "has a certificate from Pebble");
    assert!(browser.muster("h1", "ingress ls").success().contains(NAME));
    wait_for("the ingress has only run for the challenge", SHORT_TIMEOUT, || {
        let listeners = |host| cluster.exec(host, &["ss", "-Hltn", "sport = :443"]).success();
        listeners("h1").is_empty() && listeners("h2").is_empty()
    });
    check_member_cannot_take_the_origin(&browser);

    let link = browser.muster("h1", "dashboard link ben --role viewer").success();
    assert!(link.starts_with(&format!("https://{NAME}:{PORT}/#code=")), "{link}");
    wait_for("`h2` holds the address, and `h1` can take over", SHORT_TIMEOUT, || {
        let all: Vec<FloatingAddressView> =
            browser.muster("h1", "network address ls --json").json();
        all[0].holder.as_deref() == Some("h2") && all[0].standbys == ["h1"]
    });
    let response = browser.use_link(FLOATING, &link);
    let session = response.strip_suffix(" 200").unwrap_or_else(|| panic!("{response}"));
    let session: SignedIn = serde_json::from_str(session).unwrap();
    let token = format!("-H 'authorization: Bearer {}'", session.token);
    let is_signed_in = || browser.request((FLOATING, PORT), "/v1/me", &token).ends_with(" 200");
    assert!(is_signed_in());
    for address in [FLOATING, &cluster.address("h1")] {
        assert!(browser.use_link(address, &link).ends_with(" 403"), "a link works once");
    }
    let sessions = browser.muster("h1", "dashboard sessions").success();
    assert!(sessions.contains(&format!(" {} ", cluster.address("outside"))), "{sessions}");

    let direct = browser.muster("h2", "dashboard link --host h2").success();
    assert!(direct.starts_with(&format!("https://{}:{PORT}/", cluster.address("h2"))), "{direct}");
    cluster.control(&["kill", "h2"]);
    wait_for("the session works on the new holder", SHORT_TIMEOUT, is_signed_in);
    let refused = browser.use_link(FLOATING, &direct);
    assert!(refused.contains("ask for a new link"), "only its own host accepts a link: {refused}");
    browser.muster("h1", "dashboard enable --port 9444").assert_exit(1, "published by app `shop`");
}

/// A member may have a site of the same name, but that is another origin, and does not change the certificate.
fn check_member_cannot_take_the_origin(browser: &Browser<'_>) {
    let Browser { cluster, folder } = browser;
    let invitation = browser.muster("h1", "access invite anna --role member").success();
    cluster.operator(folder, &format!("MUSTER context add lab {invitation}")).success();
    browser.muster("h1", "access grant shop anna deployer").success();
    let up = |line: &str| {
        let file = format!(
            "name: shop\nservices:\n  web:\n    image: busybox:1\n    stop_signal: SIGKILL\n    \
             command: sh -c 'echo shop >/tmp/index.html; exec httpd -f -p 8080 -h /tmp'\n    {line}\n"
        );
        std::fs::write(folder.join("compose.yaml"), file).expect("the folder is ours");
        cluster.operator(folder, "MUSTER --context lab up -d --no-monitor")
    };
    for address in [String::new(), format!("{FLOATING}:")] {
        up(&format!("ports: ['{address}{PORT}:8080']")).assert_exit(1, "serve the dashboard on it");
    }
    let site = format!("x-ingress: {{host: {NAME}, port: 8080, tls: local}}");
    up(&format!("{site}\n    ports: ['9444:8080']")).success();
    wait_for("port 443 has the site", SHORT_TIMEOUT, || {
        browser.request((FLOATING, 443), "/", "-k") == "shop\n 200"
    });
    assert!(browser.request((FLOATING, PORT), "/v1/me", "").ends_with(" 401"));
}

#[test]
fn upgrade_from_3e3677f_reports_the_host_that_lacks_the_added_certificate() {
    let (cluster, old) = (Cluster::form(2), released("3e3677f"));
    let browser = Browser { cluster: &cluster, folder: cluster.folder("browser") };
    let own = rcgen::generate_simple_self_signed(["*.public.org".to_owned()]).unwrap();
    std::fs::write(browser.folder.join("ca.pem"), own.cert.pem()).unwrap();
    std::fs::write(browser.folder.join("key.pem"), own.signing_key.serialize_pem()).unwrap();
    browser.muster("h1", "ingress certificate add --cert ca.pem --key key.pem").success();
    let enable = format!("dashboard enable --port {PORT} --name {NAME}");
    browser.muster("h1", &enable).assert_exit(0, "has the certificate that you added");
    browser.await_page(&cluster.address("h2"));

    cluster.control(&["stop", "h2", "agent", "TERM"]);
    cluster.start_binary("h2", &old, &[]);
    wait_for("the older host is reported", SHORT_TIMEOUT, || {
        browser.muster("h1", &enable).stderr.contains("the agent on `h2` is too old")
    });
    let (link, h1) = (browser.muster("h1", "dashboard link").success(), cluster.address("h1"));
    assert!(link.starts_with(&format!("https://{h1}:{PORT}/")), "{link}");
    assert!(browser.use_link(&h1, &link).ends_with(" 200"));
}
