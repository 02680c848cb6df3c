//! Long tag lists, `latest`, the origin of builds, and registries that bend the protocol.

use std::collections::BTreeSet;

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;

use super::*;
use crate::listing::Reading;
use muster_docker::ImageConfig;
use muster_model::WallSeconds;
use muster_runtime::http_client::{self, TlsPolicy};

const HOUR: u64 = 3600;

/// Serves these tags in this order, in pages that continue after `last`.
async fn paged(tags: Arc<Mutex<Vec<String>>>, has_links: bool) -> (String, Requests) {
    stub(move |_, request| {
        if request.starts_with("HEAD") {
            return [("docker-content-digest", digest("1"))].into_response();
        }
        let tags = tags.lock().unwrap();
        let last = request.split_once("last=").and_then(|(_, rest)| rest.split(' ').next());
        let start = last.map_or(0, |last| {
            tags.iter().position(|it| it == last).map_or(tags.len(), |it| it + 1)
        });
        let page = &tags[start..tags.len().min(start + 1000)];
        let mut response = serde_json::json!({"tags": page}).to_string().into_response();
        if has_links && start + page.len() < tags.len() {
            let link = format!(r#"</v2/web/tags/list?n=1000&last={}>; rel="next""#, page[999]);
            response.headers_mut().insert("link", link.parse().unwrap());
        }
        response
    })
    .await
}

/// Does a scheduled check. Returns the number of pages that it has read.
async fn check(client: &Client, query: &mut Query, requests: &Requests, hours: u64) -> usize {
    let now = WallSeconds(hours * HOUR);
    query.reading =
        query.last.listing.as_ref().map(|it| Reading::after(it, false, now)).unwrap_or_default();
    let (_, answer) = client.ask(vec![query.clone()]).await.remove(0);
    assert_eq!(answer.problem, None);
    query.last = query.record(answer, now);
    requests.lock().unwrap().drain(..).filter(|it| it.contains("tags/list")).count()
}

fn commits(count: usize) -> Arc<Mutex<Vec<String>>> {
    let commits = (0..count).map(|n| format!("commit-{n}f"));
    Arc::new(Mutex::new(
        ["v1.0.0".to_owned()].into_iter().chain(commits).chain(["v1.0.1".to_owned()]).collect(),
    ))
}

#[tokio::test]
async fn huge_list_in_order_of_creation_is_continued() {
    let tags = commits(300_000);
    let (address, requests) = paged(Arc::clone(&tags), true).await;
    let client = Client { appending: vec![address.clone()], ..client(&address, "") };
    let mut query = query(&format!("{address}/web"), &[("v1.0.0", &digest("1"))]);
    assert_eq!(check(&client, &mut query, &requests, 0).await, 301);
    assert_eq!(check(&client, &mut query, &requests, 1).await, 1);
    tags.lock().unwrap().push("v1.1.0".to_owned());
    assert_eq!(check(&client, &mut query, &requests, 2).await, 1);
    assert_eq!(Vec::from_iter(query.last.versions.keys()), ["v1.0.1", "v1.1.0"]);
    assert!(serde_json::to_vec(&query.last).unwrap().len() < 2000);

    // A cleanup deletes the tag of the cursor.
    tags.lock().unwrap().retain(|it| it.starts_with('v'));
    tags.lock().unwrap().push("v1.2.0".to_owned());
    assert_eq!(check(&client, &mut query, &requests, 3).await, 2);
    assert!(query.last.versions.contains_key("v1.2.0"));
}

#[tokio::test]
async fn long_list_in_another_order_is_read_daily_even_without_links() {
    let (address, requests) = paged(commits(12_000), false).await;
    let mut query = query(&format!("{address}/web"), &[("v1.0.0", &digest("1"))]);
    for (hours, n_pages) in [(0, 13), (1, 0), (23, 0), (24, 13)] {
        assert_eq!(check(&client(&address, ""), &mut query, &requests, hours).await, n_pages);
        assert!(query.last.versions.contains_key("v1.0.1"));
    }
}

#[tokio::test]
async fn digest_is_computed_if_head_does_not_give_it() {
    const BODY: &str = r#"{"schemaVersion": 2}"#;
    for (status, body) in
        [(StatusCode::OK, BODY), (StatusCode::METHOD_NOT_ALLOWED, BODY), (StatusCode::OK, "<html>")]
    {
        let respond = move |_: &str, request: &str| match request.starts_with("HEAD") {
            true => status.into_response(),
            false => body.into_response(),
        };
        let (address, _) = stub(respond).await;
        let mut session = client(&address, "").open(&format!("{address}/web")).await.unwrap();
        let expected = (body == BODY).then(|| format!("sha256:{}", sha256_hex(BODY.as_bytes())));
        assert_eq!(session.digest("latest").await.ok().flatten(), expected);
    }
}

#[tokio::test]
async fn real_registry_shows_the_version_of_latest_and_the_origin_of_a_build() {
    let registry = Registry::start();
    let config = |day: u32| format!(r#"{{"created": "2026-01-0{day}T00:00:00Z"}}"#);
    let tags = [("2.10", 1), ("2.10.2", 1), ("latest", 1), ("2.11", 2), ("2.11.0-beta.1", 2)];
    let [stable, ..] = tags.map(|(tag, day)| registry.push(tag, &config(day)));
    let client = Client {
        certificates: registry.folder.path().into(),
        ..client(&registry.address, "open sesame")
    };
    let made_up = digest("0");
    // The containerd image store makes up a digest for a loaded image, and the classic one has none.
    for (day, on_host) in [(1, None), (1, Some(&made_up)), (3, None)] {
        let mut query = query(&format!("{}/shop/web", registry.address), &[("2.10", "")]);
        let version =
            ImageConfig::from_json(&serde_json::from_str(&config(day)).unwrap()).version();
        let (platform, key) = ("linux/amd64".to_owned(), "key".to_owned());
        query.images[0].0.digest = on_host.cloned();
        query.images[0].1 = Some(Build { version, platform, key, digests: BTreeSet::new() });
        let (query, answer) = client.ask(vec![query]).await.remove(0);
        let check = query.record(answer, WallSeconds(1));
        if day == 1 {
            assert_eq!(check.compared, [(format!("2.10@{stable}"), true)].into());
            assert_eq!(check.latest.unwrap().version.unwrap(), "2.10.2");
        } else {
            assert_eq!(check.origins["key"], Origin::Other(Some(stable.clone())));
            assert!(check.compared.is_empty() && check.versions.is_empty());
        }
    }
}

#[tokio::test]
async fn leftover_ca_does_not_replace_those_of_the_system() {
    let (registry, leftovers) = (Registry::start(), tempfile::tempdir().unwrap());
    let pushed = registry.push("1", "{}");
    let folder = leftovers.path().join(&registry.address);
    let old = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("ca.crt"), old.cert.pem()).unwrap();
    let client = Client {
        certificates: leftovers.path().into(),
        ..client(&registry.address, "open sesame")
    };
    let mut session = client.open(&format!("{}/shop/web", registry.address)).await.unwrap();
    let mut system = RootCertStore::empty();
    let own = registry.folder.path().join(&registry.address).join("ca.crt");
    system.add(CertificateDer::from_pem_file(own).unwrap()).unwrap();
    session.public = Ok(http_client::new(TlsPolicy::Roots(system)).unwrap());
    assert_eq!(session.digest("1").await, Ok(Some(pushed)));
}
