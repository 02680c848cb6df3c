//! `muster git`, with real agents, a fake engine and local repositories.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::Duration;

use data_encoding::BASE64;
use muster::api::{GitState, GitView};
use muster::docker::fake::{Behaviour, FakeImage};

use crate::access::operators::{Host, assert_ok, assert_refused, laptop};
use crate::harness::{Sandbox, isolated, wait_until};
use crate::monitoring::receivers::Receiver;

/// A repository named `shop` with the branch `main`.
pub(crate) struct Repository(Sandbox);

impl Repository {
    pub(crate) fn new() -> Self {
        let repository = Self(Sandbox::new());
        repository.git("init --initial-branch=main");
        repository
    }

    pub(crate) fn path(&self) -> String {
        self.0.project().display().to_string()
    }

    pub(crate) fn git(&self, args: &str) -> String {
        let mut git = Command::new("git");
        git.args(["-c", "user.name=Test", "-c", "user.email=test@example.org"]);
        git.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(self.0.project());
        let output = git.args(args.split(' ')).output().expect("Git is installed");
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Commits a file, and returns the id.
    pub(crate) fn commit(&self, path: &str, text: &str) -> String {
        self.0.write(path, text);
        self.git("add --all");
        self.git("commit --message=Change");
        self.git("update-server-info");
        self.git("rev-parse HEAD")
    }

    /// Serves the files of the repository over HTTP to clients with a token. Returns the URL.
    pub(crate) fn serve(&self, address: &str, token: &str) -> String {
        let listener = TcpListener::bind((address, 0)).unwrap();
        let url = format!("http://{}/shop.git", listener.local_addr().unwrap());
        let login =
            format!("Authorization: Basic {}", BASE64.encode(format!("git:{token}").as_bytes()));
        let folder = self.0.project().join(".git");
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let path = head.first().and_then(|line| line.split([' ', '?']).nth(1));
                let file = folder.join(path.unwrap_or_default().trim_start_matches("/shop.git/"));
                let (status, body) = match fs::read(file) {
                    _ if !head.contains(&login) => ("401 \r\nwww-authenticate: Basic", Vec::new()),
                    Ok(body) => ("200 ", body),
                    Err(_) => ("404 ", Vec::new()),
                };
                let length = body.len();
                let head = format!("HTTP/1.0 {status}\r\ncontent-length: {length}\r\n\r\n");
                // Git may close the connection early.
                let _ = stream.write_all(&[head.into_bytes(), body].concat());
            }
        });
        url
    }
}

/// Returns a Compose file whose replica is ready quickly.
pub(crate) fn web(image: &str, more: &str) -> String {
    format!(
        "services:\n  web:\n    image: {image}\n    deploy: {{update_config: {{monitor: 100ms, \
         failure_action: rollback}}}}\n    {more}\n"
    )
}

pub(crate) fn version(number: u32) -> String {
    web("nginx:1.27", &format!("environment: {{VERSION: '{number}'}}"))
}

/// Returns the output of a command without placeholders for ids.
pub(crate) fn output(host: &Host, args: &str) -> String {
    String::from_utf8(host.sandbox.command(args).output().unwrap().stdout).unwrap()
}

pub(crate) fn status(host: &Host) -> GitView {
    serde_json::from_str(&output(host, "git status shop --json")).unwrap()
}

#[test]
fn app_follows_its_branch_and_shows_drift() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let first = repository.commit("compose.yaml", &version(1));
        let add = format!("git add {} --every 5s", repository.path());
        host.run(&format!("{add} --dry-run")).assert_exit(0, "web/1");
        assert_eq!(host.run("git ls -q").stdout + &host.run("ls -q").stdout, "");
        let added = host.run(&add);
        let summary = format!("app `shop` is running commit {} of `main`\n", &first[..7]);
        assert!(added.code == 0 && added.stderr.ends_with(&summary), "{added:?}");

        let second = repository.commit("compose.yaml", &version(2));
        wait_until("the second commit", || {
            let view = status(&host);
            view.state == GitState::Synced && view.running_commit.as_ref() == Some(&second)
        });
        assert!(
            host.run("history -p shop").stdout.contains(&format!("deploy git {}", &second[..7]))
        );

        host.succeeds("scale -p shop -d web=2");
        let view = status(&host);
        assert_eq!(view.state, GitState::Drifted);
        assert_eq!(view.drift, ["web: replicas.count 1 -> 2"]);
        host.succeeds("git sync shop");
        assert_eq!(status(&host).state, GitState::Synced);
        host.succeeds("rollback -p shop -d 1");
        let view = status(&host);
        assert_eq!(view.running_commit, Some(first));
        assert_eq!(view.drift, ["web: environment.VERSION 2 -> 1"]);

        host.refuses("git rm shops", "does not follow a Git branch");
        host.succeeds("git rm shop");
        assert_eq!(host.run("git ls -q").stdout + &host.run("ls -q").stdout, "shop\n");
        host.refuses(&add, "cannot ask for confirmation");
        let checkouts = fs::read_dir(host.sandbox.project().join("../data/vcs")).unwrap();
        assert_eq!(checkouts.count(), 0);
    });
}

#[test]
fn request_numbers_increase_after_a_source_is_re_added() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("compose.yaml", &version(1));
        let add = format!("git add {}", repository.path());
        host.succeeds(&add);
        for _ in 0..20 {
            host.succeeds("git sync shop --detach");
        }
        host.succeeds("git sync shop");
        let last = status(&host).handled;

        host.succeeds("git rm shop");
        host.succeeds(&add);

        assert!(status(&host).handled > last);
    });
}

#[test]
fn sync_waits_for_a_restart_that_followed_the_commit() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let slow = Behaviour { stop_delay: Duration::from_secs(2), ..<_>::default() };
        host.engine.with(|engine| engine.add_image("nginx:slow", FakeImage::new(slow)));
        repository.commit("compose.yaml", &web("nginx:slow", ""));
        host.succeeds(&format!("git add {}", repository.path()));
        host.succeeds("restart -p shop -d");
        host.succeeds("git sync shop");
        assert_eq!(status(&host).state, GitState::Synced);
    });
}

#[test]
fn bad_commit_is_reported_and_the_last_good_one_keeps_running() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let crashes = Behaviour { fail_start: Some("no entrypoint".to_owned()), ..<_>::default() };
        host.engine.with(|engine| engine.add_image("nginx:bad", FakeImage::new(crashes)));
        let chat = Receiver::http();
        host.succeeds(&format!(
            "alert add chat --after 0 --webhook http://127.0.0.1:{}",
            chat.port
        ));
        let good = Some(repository.commit("compose.yaml", &version(1)));
        host.succeeds(&format!("git add {} --every 5s", repository.path()));

        repository.commit("compose.yaml", &web("nginx:1.27", "prots: [80]"));
        host.run("git sync shop").assert_exit(1, "compose.yaml:5");
        let view = status(&host);
        assert_eq!(
            (view.state, &view.running_commit, view.sequence),
            (GitState::Failed, &good, Some(1))
        );
        wait_until("the alert", || chat.count("is not following its branch") > 0);

        repository.commit("compose.yaml", &web("nginx:bad", ""));
        assert_eq!(host.run("git sync shop").code, 1);
        wait_until("the rollback", || {
            status(&host).error.is_some_and(|error| error.contains("was rolled back"))
        });
        let before = status(&host);
        assert_eq!((&before.running_commit, before.sequence), (&good, Some(2)));
        wait_until("another check", || {
            let view = status(&host);
            view.checked > before.checked && view.state == GitState::Failed
        });
        assert_eq!(GitView { checked: before.checked, ..status(&host) }, before, "no retry");

        let fixed = repository.commit("compose.yaml", &version(3));
        host.succeeds("git sync shop");
        assert_eq!(status(&host).running_commit, Some(fixed));
    });
}

#[test]
fn commit_waits_for_a_deployer_to_approve_it() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let first = repository.commit("compose.yaml", &version(1));
        let add = format!("git add {} --approve", repository.path());
        host.succeeds(&add);
        assert_eq!(host.run("ls -q").stdout, "");
        let second = repository.commit("compose.yaml", &version(2));
        host.succeeds("git sync shop");
        let shown = host.run("git status shop").stdout;
        assert!(shown.contains(&format!("pending   {} Change", &second[..7])), "{shown}");
        assert!(shown.contains("web/1"), "{shown}");
        host.refuses(&format!("git approve shop {first}"), "is waiting for approval, not");
        host.refuses("git approve shop", "cannot ask for confirmation");

        let laptop = laptop();
        for (name, role) in [("olga", "operator"), ("vic", "viewer"), ("dana", "member")] {
            let invitation = host.token(&format!("access invite {name} --role {role}"));
            laptop.succeeds(&format!("context add {name} {invitation}"));
        }
        let run = |name: &str, message: &str| laptop.run(&format!("--context {name} {message}"));
        assert_refused(&run("olga", &add), 1, "can only be chosen on a host");
        assert_eq!(run("vic", "git ls -q").stdout + &run("dana", "git ls -q").stdout, "shop\n");
        for name in ["vic", "dana"] {
            assert_refused(&run(name, "git approve shop -y"), 1, "permission denied");
            assert_refused(&run(name, "git sync shop"), 1, "permission denied");
        }
        host.succeeds("access grant shop dana deployer");
        assert_eq!(run("dana", "git ls -q").stdout, "shop\n");
        assert_refused(&run("dana", &add), 1, "permission denied");
        assert_refused(&run("dana", "git rm shop"), 1, "permission denied");
        assert_ok(&run("dana", "git approve shop -y"));
        let view = status(&host);
        assert_eq!(
            (view.running_commit, view.approved_by.as_deref()),
            (Some(second), Some("dana"))
        );
        host.refuses("git approve shop -y", "no commit of app `shop` is waiting");
    });
}

#[test]
fn project_gets_repository_files_and_only_its_own_variables() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.0.write("common/site.conf", "listen 80;");
        repository.0.write("apps/web/.env", "A=file\nB=file\n");
        let more = "environment: {ALL: '$A $B ${PATH:-no} ${HOME:-no} ${MUSTER_TEST_INSIDE:-no} $C'}\n    \
                    volumes: ['../../common/site.conf:/etc/site.conf:ro', './data:/data']";
        let file = format!("name: shop\n{}", web("nginx:1.27", more));
        repository.commit("apps/web/prod.yaml", &file);
        repository.git("branch stable");
        repository.commit("apps/web/prod.yaml", "not a project");
        let options = "--branch stable --path apps/web/prod.yaml -e B=option";
        host.succeeds(&format!("git add {} {options}", repository.path()));
        let client = muster::api::client::Client::new(host.sandbox.socket());
        let revision = host.runtime.block_on(client.revision(&"shop".into())).unwrap();
        let container = &revision.deployments[&"web".into()].container;
        assert_eq!(container.environment["ALL"], "file option no no no ");
        assert_eq!(container.files[0].content, BASE64.encode(b"listen 80;"));
        assert_eq!(revision.volumes.len(), 1, "`./data` outlives the checkout");
        let notes = status(&host).notes;
        assert!(notes.iter().any(|note| note.contains("`C`")), "{notes:?}");
    });
}

#[test]
fn laptop_deploys_beside_an_app_from_git_with_the_same_folder() {
    isolated(|| {
        let (host, repository, laptop) = (Host::initialized(), Repository::new(), laptop());
        let file = web("nginx:1.27", "volumes: ['./data:/data']");
        repository.commit("compose.yaml", &file);
        host.succeeds(&format!("git add {}", repository.path()));
        laptop.succeeds(&format!("context add lab {}", host.token("access invite anna")));
        laptop.write("compose.yaml", &file);
        laptop.write("data/note", "mine");
        laptop.exits("plan --context lab -p wiki", 2);
    });
}

#[test]
fn commit_that_switches_a_folder_to_other_data_needs_approval() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let mounting = |folder| web("nginx:1.27", &format!("volumes: ['{folder}:/data']"));
        let first = repository.commit("compose.yaml", &mounting("./data"));
        host.succeeds(&format!("git add {}", repository.path()));
        repository.commit("compose.yaml", &mounting("./storage"));
        host.refuses("git sync shop", "in the cluster's `./data`, but would get");
        assert_eq!(status(&host).running_commit, Some(first));
        let unmounted = repository.commit("compose.yaml", &version(1));
        host.refuses("git sync shop", "but would start without it");
        host.succeeds("down -p shop");
        let commit = repository.commit("compose.yaml", &mounting("./storage"));
        let approve = format!("git approve shop {}", &commit[..7]);
        host.refuses("git sync shop", &approve);
        host.refuses("git approve shop --yes", &approve);
        host.refuses(&format!("git approve shop {unmounted}"), "is waiting for approval, not");
        host.succeeds(&approve);
        assert_eq!(status(&host).running_commit, Some(commit));
        let other = Repository::new();
        other.commit("compose.yaml", &mounting("./storage").replace("web", "wiki"));
        host.refuses(&format!("git add {}", other.path()), "`--yes`");
        host.succeeds(&format!("git add {} --every 2m", repository.path()));
        host.succeeds("git rm shop");
        host.succeeds("down -v -p shop");
        host.refuses(&format!("git add {}", repository.path()), "`--yes`");
    });
}

#[test]
fn token_grants_repository_access_and_is_never_shown() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let commit = repository.commit("compose.yaml", &version(1));
        let add = format!("git add {}", repository.serve("127.0.0.1", "hidden"));
        let with_stdin = format!("{add} --token-stdin");
        let with_token = |token: &str| host.run_with_input(&with_stdin, &format!("{token}\n"));
        host.refuses(&add, "`--token-stdin`");
        assert_refused(&with_token("wrong"), 1, "Authentication failed");
        let added = with_token("hidden");
        assert_ok(&added);
        host.succeeds(&format!("{add} --every 2m"));
        let view = status(&host);
        assert_eq!((view.running_commit, view.every_seconds), (Some(commit), 120));
        let commands = ["git ls --json", "git status shop", "access audit", "secret ls --json"];
        let shown = added.stderr + &commands.map(|message| output(&host, message)).concat();
        assert!(!shown.contains("hidden"), "{shown}");
    });
}

#[test]
fn invalid_source_is_rejected() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let path = repository.path();
        host.refuses(&format!("git add {path}"), "has no default branch");
        repository.0.write("big/content", &"x".repeat(2 << 20));
        repository.0.write("big/compose.yaml", &web("nginx:1.27", "volumes: ['.:/srv:ro']"));
        repository.commit("app/compose.yaml", &version(1));
        for (options, message) in [
            (path.clone(), "no Compose file at its top"),
            (format!("{path}/missing"), "cannot read the repository"),
            (format!("{path} --branch next"), "has no branch `next`"),
            (format!("{path} --branch *"), "invalid branch name"),
            (format!("{path} --path app/../.."), "not a path in the repository"),
            (format!("{path} --path app -f /etc/hostname"), "not a path in the repository"),
            (format!("{path} --path app --every 1s"), "invalid polling interval"),
            (format!("{path} --path app -p shop.state"), "not a valid name"),
            (format!("{path} --path big"), "too large to be part of the app"),
            ("ext::true".to_owned(), "invalid repository URL"),
            ("http://me:password@127.0.0.1:1/shop".to_owned(), "contains credentials"),
            ("git@127.0.0.1:shop".to_owned(), "an SSH URL needs a key"),
        ] {
            host.refuses(&format!("git add {options}"), message);
        }
        assert_eq!(host.run("git ls -q").stdout + &host.run("ls -q").stdout, "");
    });
}

#[test]
fn another_host_takes_over_when_the_polling_host_is_down() {
    isolated(|| {
        let (host, two, repository) = (Host::at(7400), Host::at(7401), Repository::new());
        host.succeeds("cluster init --name one --advertise 127.0.0.1:7400");
        two.join(&host, "--name two --advertise 127.0.0.1:7401");
        repository.commit("compose.yaml", &version(1));
        host.succeeds(&format!("git add {} --approve", repository.path()));
        let view = status(&two);
        assert!(view.host == "one" && view.checked.is_some(), "{view:?}");
        host.stop();
        let second = Some(repository.commit("compose.yaml", &version(2)));
        wait_until("the takeover", || status(&two).pending_commit == second);
        two.succeeds("git approve shop -y -d");
        wait_until("the commit", || status(&two).running_commit == second);
        assert_eq!(status(&two).host, "two");
    });
}
