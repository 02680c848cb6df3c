//! Building images with `up`, and the commands that manage images.

mod updates;

use muster::api::Refusal;
use muster::docker::Answer;

use crate::harness::{Cluster, check};

const FILE: &str = "\
services:
  web:
    build: .
  api:
    build:
      context: ./api
      args: {LEVEL: high}
    image: registry.example:5000/api:1.0
";

fn cluster() -> Cluster {
    let cluster = Cluster::new(FILE);
    cluster.sandbox.write("Dockerfile", "FROM scratch\nCOPY . /\n");
    cluster.sandbox.write(".dockerignore", "*\n!index.html\n");
    cluster.sandbox.write("index.html", "hello");
    cluster.sandbox.write("secret.txt", "secret");
    cluster.sandbox.write("api/Dockerfile", "FROM scratch\n");
    cluster
}

fn image(cluster: &Cluster, service: &str) -> String {
    let state = cluster.agent.state();
    state.apps[&"shop".into()].0.deployments[&service.into()].container.image.clone()
}

#[test]
fn unchanged_context_is_built_once() {
    let cluster = cluster();
    let output = cluster.run("up");
    output.assert_exit(0, "building `web` from 3 files");
    assert!(output.stderr.contains("Step 1/1 : FROM scratch"), "{}", output.stderr);
    let (web, api) = (image(&cluster, "web"), image(&cluster, "api"));
    assert!(web.starts_with("shop-web:muster-") && web.len() == 28, "{web}");
    assert!(api.starts_with("registry.example:5000/api:muster-"), "{api}");
    assert_eq!(cluster.agent.state().builds.len(), 2);
    // Ignored files do not trigger a rebuild.
    cluster.sandbox.write("secret.txt", "other secret");
    let output = cluster.run("up");
    assert!(output.stderr.ends_with("app `shop` is up; nothing changed\n"), "{}", output.stderr);
    assert_eq!(cluster.agent.state().builds.len(), 2);
    // Other files do.
    cluster.sandbox.write("index.html", "hello there");
    cluster.succeeds("up");
    assert_eq!(cluster.agent.state().builds.len(), 3);
    assert_ne!(image(&cluster, "web"), web);
    assert_eq!(image(&cluster, "api"), api);
    cluster.succeeds("up --build");
    assert_eq!(cluster.agent.state().builds.len(), 5);
}

#[test]
fn build_uses_options_from_the_file() {
    let cluster = cluster();
    cluster.succeeds("up api");
    let state = cluster.agent.state();
    let [(build, size)] = state.builds.as_slice() else { panic!("one build was expected") };
    assert_eq!(build.args["LEVEL"], "high");
    assert_eq!(build.dockerfile, "Dockerfile");
    assert!(*size >= 1024 && size % 512 == 0, "{size} is the size of no tar");
}

#[test]
fn plan_lists_builds_without_running_them() {
    let cluster = cluster();
    let ended = cluster.exits("plan web", 2);
    assert!(ended.stderr.starts_with("`muster up` would build shop-web:muster-"));
    assert!(cluster.agent.state().builds.is_empty());
}

#[test]
fn plan_accepts_an_unbuilt_image() {
    let cluster = cluster();
    let stderr = cluster.run("plan web").stderr;
    let start = stderr.find("shop-web:").expect("it names the image");
    let image: String = stderr[start..].chars().take(28).collect();
    let missing_image = |image: &str| Refusal {
        message: format!("there is no `{image}`"),
        hint: None,
        image: Some(image.to_owned()),
    };
    cluster.agent.state().refusals = vec![missing_image(&image)];
    assert_eq!(cluster.run("plan web").code, 2);
    cluster.agent.state().refusals = vec![missing_image(&image), missing_image("shop-web")];
    let ended = cluster.exits("plan web", 1);
    assert!(ended.stderr.ends_with("error: there is no `shop-web`\n"), "{}", ended.stderr);
}

#[test]
fn missing_image_is_an_error_with_no_build() {
    let cluster = cluster();
    let ended = cluster.exits("up --no-build web", 1);
    let message = "\
error: the image of service `web` has not been built
  hint: remove `--no-build`
";
    assert_eq!(ended.stderr, message);
    cluster.succeeds("up web");
    cluster.succeeds("up --no-build web");
}

#[test]
fn failed_build_reports_why_and_submits_nothing() {
    let cluster = cluster();
    cluster.write("compose.yaml", "services:\n  web:\n    build: {context: ., target: broken}\n");
    let ended = cluster.exits("up -q", 1);
    let message = "\
Step 1/1 : FROM scratch
error: cannot build service `web`: failed to build: no stage `broken`
";
    assert_eq!(ended.stderr, message);
    assert!(cluster.agent.state().submitted.is_empty());
}

#[test]
fn build_reads_secrets_from_the_client_machine() {
    let cluster = cluster();
    let file = "\
services:
  web:
    build: {context: ., secrets: [token, {source: key, target: id_key}]}
secrets:
  token: {environment: TOKEN}
  key: {file: ./key}
";
    cluster.sandbox.write("compose.yaml", file);
    cluster.sandbox.write(".env", "TOKEN=open sesame\n");
    cluster.sandbox.write("key", "private");
    let ended = cluster.succeeds("up -v");
    let answer = |text: &'static str| vec![Answer::Piece(text.into()), Answer::End];
    let expected =
        [("id_key".to_owned(), answer("private")), ("token".to_owned(), answer("open sesame"))];
    assert_eq!(cluster.agent.state().build_secrets, expected);
    assert!(!format!("{}{}", ended.stdout, ended.stderr).contains("sesame"), "{}", ended.stderr);
    std::fs::remove_file(cluster.sandbox.project().join("key")).expect("it is there");
    cluster.succeeds("up --build");
    let state = cluster.agent.state();
    let (_, answers) = &state.build_secrets[2];
    assert!(matches!(answers.as_slice(), [Answer::Failed(reason)] if reason.contains("key")));
}

const PULLED: &str = "\
services:
  web:
    image: nginx:1.27
    pull_policy: always
  db:
    image: postgres:17
  job:
    build: .
";

#[test]
fn images_are_listed_by_reference_with_their_hosts() {
    let cluster = Cluster::new(PULLED);
    let table = "\
IMAGE        SIZE   CREATED                HOSTS                NEEDED BY
nginx:1.26   50MB   2027-01-15T08:00:00Z   alpha                -
nginx:1.27   50MB   2027-01-15T08:00:00Z   alpha, beta, gamma   -
";
    check(&cluster.run("image ls"), 0, table, "");
    check(&cluster.run("image ls -q"), 0, "nginx:1.26\nnginx:1.27\n", "");
    assert_eq!(cluster.json("image ls --json")["hosts"][0]["images"][0]["size"], 50_000_000);
}

#[test]
fn prune_lists_images_and_asks_for_confirmation() {
    let cluster = Cluster::new(PULLED);
    let none = "there is nothing to remove; `--all` also removes those with a tag\n";
    check(&cluster.run("image prune"), 0, "", none);
    let old = "alpha: nginx:1.26 (20MB)\n";
    check(&cluster.run("image prune --all --dry-run"), 0, old, "1 image, 20MB\n");
    let expected = "alpha: nginx:1.26 (20MB)
this frees 20MB
error: cannot ask for confirmation without a terminal
  hint: use `--yes` to skip the confirmation
";
    check(&cluster.run("image prune --all"), 1, "", expected);
    let shown = "alpha: nginx:1.26 (20MB)\nthis frees 20MB\n1 image, 20MB\n";
    check(&cluster.run("image prune --all --force"), 0, old, shown);
}

#[test]
fn image_in_use_is_not_removed() {
    let cluster = Cluster::new(PULLED);
    check(&cluster.run("image rm -q nginx:1.26"), 0, "alpha: nginx:1.26 (20MB)\n", "");
    let kept = cluster.run("image rm nginx:1.27");
    let message = "error: `nginx:1.27` stays on host `alpha`: a container uses it\n";
    kept.assert_exit(1, message);
    let none = cluster.run("image rm redis");
    let message =
        "error: no host has image `redis`\n  hint: run `muster image ls` to see all images\n";
    check(&none, 1, "", message);
}

#[test]
fn pull_skips_built_images_and_push_uploads_them() {
    let cluster = Cluster::new(PULLED);
    cluster.sandbox.write("Dockerfile", "FROM scratch\n");
    let pulled = cluster.succeeds("pull");
    assert!(pulled.stderr.contains("nginx:1.27: new version\n"));
    assert!(pulled.stderr.ends_with("2 images changed; run `muster up` to use them\n"));
    assert!(cluster.run("pull web").stderr.ends_with("all images are up to date\n"));
    cluster.run("push").assert_exit(1, "has not been built");
    cluster.succeeds("up -q");
    let pushed = cluster.run("push");
    check(&pushed, 0, "", "shop-job: pushing\nshop-job: pushed\n");
    assert_eq!(cluster.agent.state().pushed[0].1, "shop-job");
}

#[test]
fn up_honours_pull_policy_always() {
    let cluster = Cluster::new(PULLED);
    cluster.sandbox.write("Dockerfile", "FROM scratch\n");
    cluster.succeeds("up -q");
    assert_eq!(cluster.agent.state().pulled.iter().collect::<Vec<_>>(), ["nginx:1.27"]);
    cluster.succeeds("up -q --pull always");
    let state = cluster.agent.state();
    assert_eq!(state.pulled.iter().collect::<Vec<_>>(), ["nginx:1.27", "postgres:17"]);
}

#[test]
fn build_always_builds_and_can_push() {
    let cluster = cluster();
    let built = cluster.succeeds("build --build-arg LEVEL=low --no-cache api");
    let message = "built 1 image\nwarning: `muster up` does not use these images";
    assert!(built.stderr.contains(message), "{built:?}");
    let (build, _) = cluster.agent.state().builds[0].clone();
    assert_eq!((build.args["LEVEL"].as_str(), build.no_cache), ("low", true));
    cluster.succeeds("build --push");
    let state = cluster.agent.state();
    assert_eq!(state.builds.len(), 3);
    let targets: Vec<&str> = state.pushed.iter().map(|(_, target)| target.as_str()).collect();
    assert_eq!(targets, ["shop-web", "registry.example:5000/api:1.0"]);
    assert!(state.submitted.is_empty(), "no app is changed");
}
