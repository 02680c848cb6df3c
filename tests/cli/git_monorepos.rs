//! `muster git add --all` and webhooks, with real agents, a fake engine and local repositories.

use std::io::{Read, Write};
use std::net::TcpStream;

use muster::api::{GitState, GitView};

use crate::access::operators::Host;
use crate::git_deploys::{Repository, output, version};
use crate::harness::{isolated, wait_until};
use crate::secret_variables::created;

fn source(host: &Host, app: &str) -> GitView {
    serde_json::from_str(&output(host, &format!("git status {app} --json"))).unwrap()
}

#[track_caller]
fn await_version(host: &Host, app: &str, number: &str) {
    wait_until(app, || {
        created(host, app).is_some_and(|spec| spec.environment["VERSION"] == number)
    });
}

/// The path and the secret of a webhook.
struct Webhook(String, String);

impl Webhook {
    fn create(host: &Host, repository: &Repository) -> Self {
        let new = output(host, &format!("git webhook create {} --json", repository.path()));
        let new: serde_json::Value = serde_json::from_str(&new).unwrap();
        let path = new["endpoint"].as_str().unwrap().split_once(":7402").unwrap().1;
        let hook = Self(path.to_owned(), new["secret"].as_str().unwrap().to_owned());
        wait_until("the port", || hook.send("wrong", "content-length: 0\r\n\r\n") == Some(403));
        hook
    }

    /// Sends the request of GitLab, and returns the status. `rest` has the last headers and the body.
    fn send(&self, secret: &str, rest: &str) -> Option<u16> {
        let mut stream = TcpStream::connect("127.0.0.1:7402").ok()?;
        let request =
            format!("POST {} HTTP/1.1\r\nhost: a\r\nx-gitlab-token: {secret}\r\n{rest}", self.0);
        stream.write_all(request.as_bytes()).ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).ok()?;
        response.split(' ').nth(1)?.parse().ok()
    }

    fn push(&self) {
        wait_until("the push", || self.send(&self.1, "content-length: 2\r\n\r\n{}") == Some(202));
    }
}

#[test]
fn only_changed_folders_are_deployed_and_broken_ones_block_nothing() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("shared.yaml", &version(1));
        repository.commit("apps/blog/compose.yaml", "include: [../../shared.yaml]\n");
        repository.commit("apps/.devcontainer/compose.yaml", &version(1));
        repository.commit("apps/wiki/compose.yaml", &version(1));
        let follow = format!("git add {} --all --every 1h", repository.path());
        host.refuses(&follow, "no folder at the top of the repository has a Compose file");
        host.run(&format!("{follow} --path apps --dry-run")).assert_exit(0, "app `wiki`: ");
        host.run(&format!("{follow} --path apps"))
            .assert_exit(0, "2 apps following `main`, 0 failed");
        let hook = Webhook::create(&host, &repository);

        host.succeeds("stop -p wiki");
        let commit = repository.commit("shared.yaml", &version(2));
        hook.push();
        await_version(&host, "blog", "2");
        wait_until("the round", || source(&host, "wiki").state == GitState::Drifted);
        let wiki = source(&host, "wiki");
        assert_eq!(
            (wiki.latest_commit, wiki.drift),
            (Some(commit), vec!["web: stopped".to_owned()])
        );
        host.succeeds("git sync wiki");

        host.write("compose.yaml", &version(7));
        host.succeeds("up");
        repository.commit("apps/blog/compose.yaml", "services: [");
        repository.commit("apps/new/compose.yaml", "services: [");
        repository.commit("apps/shop/compose.yaml", &version(3));
        repository.commit("apps/wiki/compose.yaml", &version(3));
        hook.push();
        await_version(&host, "wiki", "3");
        wait_until("the failure", || source(&host, "blog").state == GitState::Failed);
        let listed = host.succeeds("git ls").stderr;
        assert!(
            listed.contains("folder `new`")
                && listed.contains("app `shop` is running, but not from"),
            "{listed}"
        );

        repository.git("rm -r apps/blog apps/new");
        repository.commit("apps/wiki/compose.yaml", &version(4));
        host.stop();
        host.start();
        await_version(&host, "wiki", "4");
        host.run("git ls").assert_exit(0, "app `blog` keeps running without a folder");
        await_version(&host, "blog", "2");
        await_version(&host, "shop", "7");
        host.refuses(&format!("{follow} --path apps"), "cannot ask for confirmation");
        host.succeeds(&format!("{follow} --path apps --yes"));
        await_version(&host, "shop", "3");

        host.refuses("git rm wiki", "is followed with all folders of its repository");
        host.succeeds(&format!("git rm {}", repository.path()));
        assert_eq!(host.run("git ls -q").stdout + &host.run("ls -q").stdout, "blog\nshop\nwiki\n");
        wait_until("the closed port", || TcpStream::connect("127.0.0.1:7402").is_err());
    });
}

#[test]
fn folders_wait_for_their_own_approvals_and_another_host_takes_over() {
    isolated(|| {
        let (one, two, repository) = (Host::at(7400), Host::at(7401), Repository::new());
        one.succeeds("cluster init --name one --advertise 127.0.0.1:7400");
        two.join(&one, "--name two --advertise 127.0.0.1:7401");
        repository.commit("blog/compose.yaml", &version(1));
        repository.commit("wiki/compose.yaml", &version(1));
        let follow = format!("git add {} --all --approve --every 5s", repository.path());
        one.run(&follow).assert_exit(0, "muster git approve wiki");
        one.succeeds("git approve blog -y");
        assert_eq!(one.run("ls -q").stdout, "blog\n");
        let commit = repository.commit("wiki/compose.yaml", &version(2));
        one.stop();
        wait_until("the takeover", || {
            source(&two, "wiki").pending_commit.as_ref() == Some(&commit)
        });
        wait_until("the round", || source(&two, "blog").state != GitState::Syncing);
        let blog = source(&two, "blog");
        assert_eq!((blog.host.as_str(), blog.pending_commit), ("two", None));
    });
}

#[test]
fn webhook_needs_its_secret_and_undoes_no_drift() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("compose.yaml", &version(1));
        let create = format!("git webhook create {}", repository.path());
        host.refuses(&create, "no app follows this repository");
        host.succeeds(&format!("git add {} --every 1h", repository.path()));
        let hook = Webhook::create(&host, &repository);
        host.refuses(&create, "already has a webhook");
        assert_eq!(hook.send(&hook.1, "content-length: 99999999\r\n\r\n"), Some(413));
        let elsewhere = Webhook("/hooks/0".to_owned(), hook.1.clone());
        assert_eq!(elsewhere.send(&hook.1, "content-length: 0\r\n\r\n"), Some(403));
        assert!(host.json("git webhook ls --json")[0]["received"].is_null());

        repository.commit("compose.yaml", &version(2));
        hook.push();
        await_version(&host, "shop", "2");
        host.succeeds("scale -p shop web=2");
        let before = source(&host, "shop").checked;
        wait_until("another poll", || {
            hook.push();
            source(&host, "shop").checked > before
        });
        assert_eq!(source(&host, "shop").state, GitState::Drifted);
        for command in ["git webhook ls --json", "audit --json"] {
            assert!(!output(&host, command).contains(&hook.1));
        }
        host.succeeds(&format!("git webhook rm {}", repository.path()));
        wait_until("the closed port", || TcpStream::connect("127.0.0.1:7402").is_err());
    });
}

#[test]
fn renamed_folder_does_not_start_without_its_data() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let file = "services: {db: {image: 'nginx:1.27', volumes: ['./data:/data']}}\n";
        repository.commit("wiki/compose.yaml", file);
        host.succeeds(&format!("git add {} --all --every 5s", repository.path()));
        // A second instance is no rename.
        repository.commit("blog/compose.yaml", file);
        wait_until("the second instance", || created(&host, "blog").is_some());
        repository.git("mv wiki docs");
        let commit = repository.commit("README", "");
        wait_until("the refusal", || {
            host.run("git status docs").stdout.contains("starts without its data")
        });
        host.succeeds("down -p wiki");
        host.refuses("git sync docs", "starts without its data");
        assert!(created(&host, "docs").is_none());
        host.succeeds(&format!("git approve docs {commit}"));
        assert!(created(&host, "docs").is_some());
    });
}
