//! The client against Debian's `docker-registry` on loopback, and against a stub for what that one never does.

mod lists;

use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex};

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use super::*;
use crate::store::Check;
use muster_docker::fake::{FakeEngine, FakeImage};
use muster_model::sha256_hex;

/// The password is `open sesame`.
const USERS: &str = "anna:$2b$05$lOhWiEYuWCnBnwFy8V0u1uJGfC2hSq0CzAaPl38jBZHBO3o3dtv9K\n";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// A private registry with its own CA.
struct Registry {
    child: Child,
    address: String,
    folder: tempfile::TempDir,
}

impl Registry {
    fn start() -> Self {
        let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
        let folder = tempfile::tempdir().unwrap();
        let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let settings = format!(
            "version: 0.1\nstorage: {{filesystem: {{rootdirectory: data}}}}\n\
             http: {{addr: '{address}', tls: {{certificate: '{address}/ca.crt', key: key}}}}\n\
             auth: {{htpasswd: {{realm: test, path: users}}}}\n"
        );
        std::fs::create_dir(folder.path().join(&address)).unwrap();
        for (name, text) in [
            ("settings.yml", settings),
            ("users", USERS.to_owned()),
            (&format!("{address}/ca.crt"), tls.cert.pem()),
            ("key", tls.signing_key.serialize_pem()),
        ] {
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        let log = std::fs::File::create(folder.path().join("access.log")).unwrap();
        let mut command = Command::new("docker-registry");
        command
            .args(["serve", "settings.yml"])
            .current_dir(&folder)
            .stdout(log)
            .stderr(Stdio::null());
        let registry =
            Self { child: command.spawn().expect("`make setup` installs it"), address, folder };
        registry.curl(
            "blobs/uploads/",
            &["-XPOST", "--retry", "30", "--retry-delay", "1", "--retry-connrefused"],
        );
        registry
    }

    /// Returns the `Location` of the response.
    fn curl(&self, path: &str, options: &[&str]) -> String {
        let base = format!("https://{}/v2/shop/web/", self.address);
        let mut command = Command::new("curl");
        command.args([
            "-fsSk",
            "--noproxy",
            "*",
            "-u",
            "anna:open sesame",
            "-w",
            "%header{location}",
        ]);
        let output = command
            .args(options)
            .arg(format!("{base}{}", path.trim_start_matches(&base)))
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Pushes an index with one image. Returns the digest of the index.
    fn push(&self, tag: &str, content: &str) -> String {
        let digest = |text: &str| format!("sha256:{}", sha256_hex(text.as_bytes()));
        let link = |kind: &str, text: &str| serde_json::json!({"mediaType": kind, "digest": digest(text), "size": text.len()});
        let put = |path: &str, kind: &str, text: &str| {
            self.curl(
                path,
                &["-XPUT", "-H", &format!("content-type: {kind}"), "--data-binary", text],
            );
        };
        let upload = self.curl("blobs/uploads/", &["-XPOST"]);
        put(&format!("{upload}&digest={}", digest(content)), "application/octet-stream", content);
        let config = link("application/vnd.oci.image.config.v1+json", content);
        let manifest = serde_json::json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": config, "layers": []}).to_string();
        put(&format!("manifests/{}", digest(&manifest)), MANIFEST, &manifest);
        let index = serde_json::json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": [link(MANIFEST, &manifest)]}).to_string();
        put(&format!("manifests/{tag}"), INDEX, &index);
        digest(&index)
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        self.child.kill().and_then(|()| self.child.wait()).unwrap();
    }
}

fn client(registry: &str, password: &str) -> Client {
    let (registry, username, password) =
        (registry.to_owned(), "anna".to_owned(), password.to_owned());
    Client::new(
        Registries::default(),
        vec![RegistryLogin { registry, username, password, identity_token: None }],
    )
}

fn query(repository: &str, images: &[(&str, &str)]) -> Query {
    let image = |(tag, digest): &(&str, &str)| ImageName {
        repository: repository.to_owned(),
        tag: (*tag).to_owned(),
        digest: Some((*digest).to_owned()),
    };
    let last = Check { repository: repository.to_owned(), ..Check::default() };
    Query { images: images.iter().map(|it| (image(it), None)).collect(), last, ..Query::default() }
}

fn digest(digit: &str) -> String {
    format!("sha256:{}", digit.repeat(64))
}

#[tokio::test]
async fn private_registry_is_asked_without_pulling() {
    let registry = Registry::start();
    let (old, new) = (registry.push("1.0", "old"), registry.push("1.0", "new"));
    registry.push("1.1", "next");
    let local = digest("0");
    let asked = || {
        vec![query(&format!("{}/shop/web", registry.address), &[("1.0", &old), ("mine", &local)])]
    };
    let trusting = |password| Client {
        certificates: registry.folder.path().into(),
        ..client(&registry.address, password)
    };

    let (_, mut answer) = trusting("open sesame").ask(asked()).await.remove(0);
    answer.tags.iter_mut().for_each(|tags| tags.sort());
    let expected = Answer {
        digests: [("1.0".to_owned(), Some(new)), ("mine".to_owned(), None)].into(),
        has: [(old.clone(), true), (local.clone(), false)].into(),
        tags: Some(vec!["1.0".to_owned(), "1.1".to_owned()]),
        ..Answer::default()
    };
    assert_eq!(answer, expected);

    let (_, denied) = trusting("guessed").ask(asked()).await.remove(0);
    assert!(
        denied
            .problem
            .unwrap()
            .contains("denied access; run `muster image registry login 127.0.0.1:")
    );
    let (_, untrusted) = client(&registry.address, "open sesame").ask(asked()).await.remove(0);
    assert!(untrusted.problem.is_some() && untrusted.digests.is_empty(), "{untrusted:?}");
    let log = std::fs::read_to_string(registry.folder.path().join("access.log")).unwrap();
    assert!(
        log.contains("HEAD /v2/shop/web/manifests/1.0")
            && !log.contains("GET /v2/shop/web/manifests"),
        "{log}"
    );
}

/// The method, target and `Authorization` of each request.
type Requests = Arc<Mutex<Vec<String>>>;

/// Starts a server on loopback. `respond` gets its address and a request.
async fn stub(
    respond: impl Fn(&str, &str) -> Response + Clone + Send + Sync + 'static,
) -> (String, Requests) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, requests) = (listener.local_addr().unwrap().to_string(), Requests::default());
    let (own, seen) = (address.clone(), Arc::clone(&requests));
    let router = axum::Router::new().fallback(move |request: Request| {
        let authorization =
            request.headers().get("authorization").map_or("-", |it| it.to_str().unwrap());
        let line = format!("{} {} {authorization}", request.method(), request.uri());
        seen.lock().unwrap().push(line.clone());
        std::future::ready(respond(&own, &line))
    });
    tokio::spawn(axum::serve(listener, router).into_future());
    (address, requests)
}

/// Behaves like Docker Hub: tokens, pages and a rate limit.
fn hub(own: &str, request: &str) -> Response {
    if request.starts_with("GET /token?") {
        r#"{"token": "abc"}"#.into_response()
    } else if !request.ends_with("Bearer abc") {
        let challenge = format!(r#"Bearer realm="http://{own}/token",service="hub""#);
        (StatusCode::UNAUTHORIZED, [("www-authenticate", challenge)]).into_response()
    } else if request.starts_with("HEAD") {
        let left = if request.contains("/scarce/") { "3;w=21600" } else { "76;w=21600" };
        [("docker-content-digest", digest("1").as_str()), ("ratelimit-remaining", left)]
            .into_response()
    } else if request.contains("last=") {
        r#"{"tags": ["3", "../x"]}"#.into_response()
    } else {
        ([("link", r#"</v2/web/tags/list?last=2&n=2>; rel="next""#)], r#"{"tags": ["1", "2"]}"#)
            .into_response()
    }
}

#[tokio::test]
async fn one_token_serves_all_pages() {
    let (address, requests) = stub(hub).await;
    let asked = query(&format!("{address}/web"), &[("1", &digest("1"))]);
    let (_, answer) = client(&address, "word").ask(vec![asked]).await.remove(0);
    assert_eq!(answer.tags.unwrap(), ["1", "2", "3"]);
    let expected = [
        "HEAD /v2/web/manifests/1 -",
        "GET /token?service=hub&scope=repository%3Aweb%3Apull Basic YW5uYTp3b3Jk",
        "HEAD /v2/web/manifests/1 Bearer abc",
        "GET /v2/web/tags/list?n=1000 Bearer abc",
        "GET /v2/web/tags/list?last=2&n=2 Bearer abc",
    ];
    assert_eq!(requests.lock().unwrap()[..expected.len()], expected);
    assert_eq!(requests.lock().unwrap().iter().filter(|it| it.contains("/token")).count(), 1);
}

#[tokio::test]
async fn retry_after_stops_all_requests_to_a_registry() {
    let (address, requests) =
        stub(|_, _| (StatusCode::TOO_MANY_REQUESTS, [("retry-after", "7200")]).into_response())
            .await;
    let asked = ["a", "b"].map(|name| query(&format!("{address}/{name}"), &[("1", &digest("1"))]));
    for (_, answer) in client(&address, "").ask(asked.into()).await {
        assert_eq!(answer.retry_after, Some(Duration::from_secs(7200)));
        assert!(answer.problem.unwrap().ends_with("asked for a pause of 2 h"));
    }
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn credentials_do_not_follow_a_redirect() {
    let (mirror, requests) =
        stub(|_, _| [("docker-content-digest", digest("2"))].into_response()).await;
    let (address, _) = stub(move |_, request| match request.contains("Basic") {
        true => (StatusCode::TEMPORARY_REDIRECT, [("location", format!("http://{mirror}/x"))])
            .into_response(),
        false => (StatusCode::UNAUTHORIZED, [("www-authenticate", "Basic")]).into_response(),
    })
    .await;
    let asked = query(&format!("{address}/web"), &[("latest", &digest("2"))]);
    let (_, answer) = client(&address, "word").ask(vec![asked]).await.remove(0);
    assert_eq!(answer.digests["latest"], Some(digest("2")));
    assert_eq!(*requests.lock().unwrap(), ["HEAD /x -"]);
}

#[tokio::test]
async fn update_needs_the_same_digest_spare_pulls_and_the_platform() {
    let (address, _) = stub(hub).await;
    let (client, engine) = (client(&address, ""), FakeEngine::default());
    let image =
        FakeImage { platform: "linux/amd64".to_owned(), ..FakeImage::new(Default::default()) };
    engine.with(|host| host.add_to_registry(&format!("{address}/web:1@{}", digest("1")), image));
    for (name, digit, platform, expected) in [
        ("web", "1", "linux/amd64", Ok(digest("1"))),
        ("web", "2", "linux/amd64", Err("the tag has changed since the last check")),
        ("scarce", "1", "linux/amd64", Err("the registry's rate limit only allows 3 more pulls")),
        ("web", "1", "linux/arm64", Err("it is not available for `linux/arm64`")),
    ] {
        let image =
            query(&format!("{address}/{name}"), &[("1", &digest(digit))]).images.remove(0).0;
        let result = client.confirm(&engine, &image, &[platform.to_owned()]).await;
        assert_eq!(result, expected.map_err(str::to_owned));
    }
}

#[tokio::test]
async fn fake_engine_allows_no_remote_registry() {
    let client = Client::new(FakeEngine::default().registries().await.unwrap(), Vec::new());
    // Opening a session sends nothing.
    let error = client.open("registry.example/web").await.err().unwrap();
    assert!(error.to_string().ends_with("does not use remote registries"), "{error}");
}
