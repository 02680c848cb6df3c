//! `muster git add --confined`, with a real agent, a fake engine and a repository in the test's own network.

use std::process::Command;

use super::operators::{Host, assert_ok, assert_refused};
use super::projects::member;
use crate::git_deploys::{Repository, status, web};
use crate::harness::isolated;

/// An address of the test's network that is not the loopback's.
const SERVER: &str = "192.0.2.1";

fn cluster() -> Host {
    let added = Command::new("ip").args(["address", "add", SERVER, "dev", "lo"]).status();
    assert!(added.unwrap().success());
    Host::initialized()
}

#[test]
fn confined_commit_has_member_rights_and_no_host_files() {
    isolated(|| {
        let (host, repository) = (cluster(), Repository::new());
        repository.commit("api/Dockerfile", "FROM scratch\n");
        let rest = "volumes: ['./api:/api:ro']\n  api: {build: ./api}";
        let good = repository.commit("compose.yaml", &web("nginx:1.27", rest));
        let add = format!("git add {} --confined", repository.path());
        host.run(&add).assert_exit(0, "not the LAN or the hosts");
        assert!(status(&host).confined && host.run("history").stdout.contains("git:shop"));

        host.sandbox.write("private.env", "PASSWORD=private\n");
        let private = host.sandbox.project().join("private.env").display().to_string();
        std::os::unix::fs::symlink(&private, format!("{}/link.env", repository.path())).unwrap();
        let secret = format!("secrets: [a]\nsecrets: {{a: {{file: {private}}}}}");
        let context = format!("build: {}", host.sandbox.project().display());
        for (keys, message) in [
            ("privileged: true", "members may not deploy service `web` with `privileged: true`"),
            ("volumes: ['/etc:/host:ro']", "the host path `/etc`"),
            (&format!("env_file: {private}"), "does not exist"),
            ("env_file: link.env", "does not exist"),
            (&secret, "cannot read"),
            (&context, "is not a folder"),
            ("build: https://example.org/a.git", "or from a URL"),
        ] {
            repository.commit("compose.yaml", &web("nginx:1.27", keys));
            host.refuses("git sync shop", message);
        }
        assert_eq!(status(&host).running_commit, Some(good));

        repository.commit("compose.yaml", &web("nginx:1.27", "privileged: true"));
        let unconfined = host.run(&format!("git add {}", repository.path()));
        assert!(
            unconfined.code != 0 && unconfined.stderr.contains("is confined"),
            "{unconfined:?}"
        );
        host.succeeds(&format!("git add {} --yes", repository.path()));
        assert!(!status(&host).confined);
    });
}

#[test]
fn admin_manages_only_confined_sources_of_its_own_app() {
    isolated(|| {
        let (host, repository) = (cluster(), Repository::new());
        repository.commit("compose.yaml", &web("nginx:1.27", ""));
        let url = repository.serve(SERVER, "t0ken");
        let (anna, ben) = (member(&host, "anna", "admin"), member(&host, "ben", "deployer"));
        let with_token = |machine: &crate::harness::Sandbox, message: &str| {
            machine.write("token", "t0ken");
            let token = std::fs::File::open(machine.project().join("token")).unwrap();
            let mut command = machine.command(&format!("{message} --token-stdin"));
            machine.end_of(command.stdin(token).spawn().unwrap())
        };
        assert_ok(&with_token(&host.sandbox, &format!("-p blog git add {url} --approve")));

        let add = format!("git add {url} --confined");
        ben.refuses(&add, "is not an admin of any app");
        anna.refuses(&format!("git add {url}"), "can add `--confined`");
        anna.refuses(&add, "cannot read the repository");
        assert_refused(&with_token(&anna, &format!("-p blog {add}")), 1, "no role in app `blog`");
        anna.refuses("git rm blog", "no role in app `blog`");
        for (url, message) in [
            (repository.path(), "can only be chosen on a host"),
            (repository.serve("127.0.0.1", "t0ken"), "which only hosts can reach"),
            (format!("git://{SERVER}/shop"), "this kind of repository URL"),
        ] {
            anna.refuses(&format!("git add {url} --confined"), message);
        }
        assert_ok(&with_token(&anna, &add));
        assert!(anna.run("git status shop").stdout.contains("confined"));
        ben.succeeds("git sync shop");
        repository.commit("compose.yaml", &format!("name: blog\n{}", web("nginx:1.27", "")));
        anna.refuses(&add, "no role in app `blog`");
        anna.succeeds("git rm shop");

        host.succeeds(&format!("-p shop git add {url} --approve"));
        anna.refuses("git rm shop", "it is not confined");
        anna.refuses(&format!("-p shop {add}"), "it is not confined");
    });
}

#[test]
fn confined_tree_that_expands_is_refused_before_the_checkout() {
    isolated(|| {
        let (host, repository) = (cluster(), Repository::new());
        repository.commit("big", &"a".repeat(10 << 20));
        repository.commit("empty", "");
        // Each level names the one below 40 times.
        let script = r#"
            mode="100644 blob" id=$(git rev-parse "$0")
            for level in $(seq $1); do
                id=$(for n in $(seq 40); do printf '%s %s\t%s\n' "$mode" $id $n; done | git mktree)
                mode="040000 tree"
            done
            echo $id"#;
        let files =
            ["HEAD:big", "HEAD:empty"].map(|file| repository.git(&format!("rev-parse {file}")));
        for (file, depth, message) in [(&files[0], "2", " MiB"), (&files[1], "6", "100000 files")] {
            let mut shell = Command::new("sh");
            shell.args(["-ec", script, file, depth]).current_dir(repository.path());
            let tree = String::from_utf8(shell.output().unwrap().stdout).unwrap();
            let commit = repository.git(&format!("commit-tree -m Change {}", tree.trim()));
            repository.git(&format!("update-ref refs/heads/main {commit}"));
            let refused = host.run(&format!("git add {} --confined", repository.path()));
            refused.assert_exit(1, message);
            assert!(refused.stderr.contains("smaller repository"), "{refused:?}");
        }
    });
}
