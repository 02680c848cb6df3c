//! Secrets at rest: they work after a power cut, and are on no disk.

use crate::support::{Cluster, LONG_TIMEOUT, wait_for};

const PORT: u16 = 8080;
/// Serves its secret as a page, from a folder that the image lacks.
const VAULT: &str = "services:
  vault:
    image: busybox:1
    command: [httpd, -f, -p, '8000', -h, /pages]
    user: '1000'
    read_only: true
    stop_signal: SIGKILL
    ports: ['8080:8000']
    secrets: [{ source: page, target: /pages/index.html, uid: '1000', mode: 0400 }]
  open:
    image: busybox:1
    command: [sleep, '100000']
    stop_signal: SIGKILL
    configs: [{ source: known, target: /known }]
secrets: { page: { file: ./page } }
configs: { known: { file: ./known } }
";

#[test]
fn row_55_secret_survives_a_power_cut_without_plaintext_on_disk() {
    let cluster = Cluster::with_images(1, &["busybox:1"]);
    let folder = cluster.compose("vault", VAULT);
    let text = |word: &str| format!("{word} of process {}", std::process::id());
    let (secret, known) = (text("secret"), text("config"));
    for (name, text) in [("page", &secret), ("known", &known)] {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    }
    cluster.muster_in("h1", &folder, &["up"]).success();
    let serves = || cluster.page("h1", PORT).as_deref() == Some(secret.as_str());
    wait_for("the page is the secret", LONG_TIMEOUT, serves);
    let before = cluster.containers("h1", "vault");

    cluster.control(&["kill", "h1"]);
    cluster.boot("h1");
    wait_for("the page is the secret after a power cut", LONG_TIMEOUT, serves);
    assert_eq!(cluster.containers("h1", "vault"), before, "it is the same container");

    let inspected = cluster.docker("h1", &["inspect", &before[0]]);
    assert!(inspected.contains("/pages/index.html"), "{inspected}");
    assert_eq!(hits(&inspected, &secret), 0, "{inspected}");
    // Configs are not secret, so they serve as a positive control for the search.
    assert_ne!(files_with(&cluster, "/var/lib/docker", &known), "");
    for disk in ["/var/lib/docker", "/var/lib/muster", "/etc"] {
        assert_eq!(files_with(&cluster, disk, &secret), "", "{disk}");
    }
    assert_eq!(files_with(&cluster, "/var/lib/muster", &known), "", "the state is encrypted");

    cluster.muster_in("h1", &folder, &["down"]).success();
    wait_for("the files are gone from memory", LONG_TIMEOUT, || {
        cluster.exec("h1", &["ls", "/run/muster/secrets"]).stdout.trim().is_empty()
    });
}

fn forms(text: &str) -> [String; 2] {
    [text.to_owned(), data_encoding::BASE64.encode(text.as_bytes())]
}

fn hits(haystack: &str, text: &str) -> usize {
    forms(text).iter().map(|form| haystack.matches(form).count()).sum()
}

/// Names of files below a folder of the host that have the text, plain or as base64.
fn files_with(cluster: &Cluster, folder: &str, text: &str) -> String {
    let [plain, base64] = forms(text);
    let search = ["grep", "-raFl", "-e", &plain, "-e", &base64, folder];
    let output = cluster.exec("h1", &search);
    // Exit code 1: no match. 2: no match, and a file vanished during the search.
    assert!(output.code <= 2, "{output:?}");
    output.stdout
}
