//! Links and sessions of the dashboard that hosts serve over HTTPS. `dashboard` tests the page.

use std::path::PathBuf;

use muster::api::{Permissions, SignedIn};
use muster::model::Role;

use crate::support::{Cluster, SHORT_TIMEOUT, wait_for};

/// An external HTTPS client that trusts the cluster's CA.
struct Browser<'c> {
    cluster: &'c Cluster,
    folder: PathBuf,
}

impl Browser<'_> {
    /// Returns the status, or 0 without a response, and the body.
    fn request(&self, host: &str, path: &str, options: &[&str]) -> (u16, String) {
        let url = format!("https://{}:7443{path}", self.cluster.address(host));
        let curl = ["curl", "-s", "-m", "20", "--cacert", "ca.pem", "-w", "\n%{http_code}", &url];
        let output =
            self.cluster.exec_in("outside", &self.folder, &[&curl, options].concat()).stdout;
        let (body, status) = output.rsplit_once('\n').expect("curl prints the status");
        (status.parse().expect("it is a number"), body.to_owned())
    }

    fn use_link(&self, host: &str, link: &str) -> (u16, String) {
        let (_, code) = link.split_once("#code=").expect("a link has a code");
        let body = format!(r#"{{"code":"{code}"}}"#);
        self.request(host, "/v1/session", &["-H", "content-type: application/json", "-d", &body])
    }

    /// Returns the header with the token.
    fn sign_in(&self, link: &str) -> String {
        let (status, body) = self.use_link("h1", link);
        assert_eq!(status, 200, "{body}");
        let session: SignedIn = serde_json::from_str(&body).expect("it is a session");
        format!("authorization: Bearer {}", session.token)
    }

    fn wait_for_status(&self, host: &str, token: &str, status: u16) {
        let what = format!("`{host}` responds with {status}");
        wait_for(&what, SHORT_TIMEOUT, || self.request(host, "/v1/me", &["-H", token]).0 == status);
    }
}

#[test]
fn session_works_on_every_host_until_revoked() {
    let cluster = Cluster::form(2);
    let folder = cluster.folder("browser");
    let muster = |line: &str| cluster.shell("h1", &folder, &format!("MUSTER {line}"));
    muster("dashboard link").assert_exit(1, "muster dashboard enable");
    muster("dashboard enable").success();
    muster("ingress ca >ca.pem").success();
    let browser = Browser { cluster: &cluster, folder: folder.clone() };
    browser.wait_for_status("h1", "authorization: none", 401);
    browser.wait_for_status("h2", "authorization: none", 401);

    let link = muster("dashboard link ben --role viewer").success();
    let ben = browser.sign_in(&link);
    assert_eq!(browser.use_link("h1", &link).0, 403, "a link works once");
    browser.wait_for_status("h2", &ben, 200);
    let me: Permissions =
        serde_json::from_str(&browser.request("h2", "/v1/me", &["-H", &ben]).1).unwrap();
    assert_eq!((me.name.as_str(), me.role), ("ben", Role::Viewer));
    // Over HTTP/2, curl can drop a refusal that arrives before it has sent the body.
    let post = |path, body| browser.request("h1", path, &["--http1.1", "-H", &ben, "-d", body]).0;
    assert_eq!(post("/v1/apps/shop/apply", r#"{"action":"restart"}"#), 403);
    assert_eq!(post("/v1/dashboard/link", r#"{"ttl_seconds":60,"session_seconds":60}"#), 403);

    cluster.restart_agent("h1", "KILL");
    browser.wait_for_status("h1", &ben, 200);
    cluster.await_alive("h1", 2);
    assert!(muster("dashboard sessions").success().contains("ben"));
    muster("dashboard revoke ben").success();
    browser.wait_for_status("h2", &ben, 401);

    // A viewer cannot raise her own role, and her removal ends her sessions.
    let invitation = muster("access invite anna --role viewer").success();
    let anna = |line: &str| cluster.operator(&folder, &format!("MUSTER {line}"));
    anna(&format!("context add lab {invitation}")).success();
    for more in ["--role operator", "ben"] {
        let refused = anna(&format!("--context lab dashboard link {more}"));
        assert!(refused.stderr.contains("permission denied"), "{refused:?}");
    }
    let link = anna("--context lab dashboard link --host h1").success();
    wait_for("`h1` knows the link", SHORT_TIMEOUT, || {
        muster("dashboard sessions").success().contains("anna")
    });
    let anna = browser.sign_in(&link);
    muster("access rm anna").success();
    browser.wait_for_status("h1", &anna, 401);

    let short = browser.sign_in(&muster("dashboard link --session 1s").success());
    browser.wait_for_status("h1", &short, 401);
    let old = browser.sign_in(&muster("dashboard link").success());
    muster("dashboard disable").success();
    browser.wait_for_status("h1", &old, 0);
    browser.wait_for_status("h2", &old, 0);
    muster("dashboard enable").success();
    browser.wait_for_status("h2", &old, 401);
}
