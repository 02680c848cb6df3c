//! `muster deploy git --confined`, with a real agent, a fake engine and a repository in the test's own network.

use std::process::Command;

use crate::git_deploys::{Repository, status, web};
use crate::harness::inside;
use crate::people::{Host, refused, well};
use crate::projects::member;

/// An address of the test's network that is not the loopback's.
const SERVER: &str = "192.0.2.1";

fn cluster() -> Host {
    let added = Command::new("ip").args(["address", "add", SERVER, "dev", "lo"]).status();
    assert!(added.unwrap().success());
    let host = Host::new();
    well(&host.run("init --name one"));
    host
}

#[test]
fn a_confined_commit_has_the_rights_of_a_member_and_no_files_of_the_host() {
    inside(
        "confined_git::a_confined_commit_has_the_rights_of_a_member_and_no_files_of_the_host",
        || {
            let (host, repository) = (cluster(), Repository::new());
            repository.commit("api/Dockerfile", "FROM scratch\n");
            let rest = "volumes: ['./api:/api:ro']\n  api: {build: ./api}";
            let good = repository.commit("compose.yaml", &web("nginx:1.27", rest));
            let add = format!("deploy git {} --confined", repository.path());
            well(&host.run(&add));
            assert!(status(&host).confined && host.run("history").stdout.contains("git:shop"));

            host.sandbox.write("private.env", "PASSWORD=private\n");
            let private = host.sandbox.project().join("private.env").display().to_string();
            std::os::unix::fs::symlink(&private, format!("{}/link.env", repository.path()))
                .unwrap();
            let secret = format!("secrets: [a]\nsecrets: {{a: {{file: {private}}}}}");
            let context = format!("build: {}", host.sandbox.project().display());
            for (keys, words) in [
                (
                    "privileged: true",
                    "members may not deploy service `web` with `privileged: true`",
                ),
                ("volumes: ['/etc:/host:ro']", "the host path `/etc`"),
                (&format!("env_file: {private}"), "does not exist"),
                ("env_file: link.env", "does not exist"),
                (&secret, "cannot read"),
                (&context, "is not a folder"),
                ("build: https://example.org/a.git", "or from a URL"),
            ] {
                repository.commit("compose.yaml", &web("nginx:1.27", keys));
                refused(&host.run("deploy sync shop"), 1, words);
            }
            assert_eq!(status(&host).running_commit, Some(good));

            repository.commit("compose.yaml", &web("nginx:1.27", "privileged: true"));
            let unconfined = host.run(&format!("deploy git {}", repository.path()));
            assert!(
                unconfined.code != 0 && unconfined.stderr.contains("is confined"),
                "{unconfined:?}"
            );
            well(&host.run(&format!("deploy git {} --yes", repository.path())));
            assert!(!status(&host).confined);
        },
    );
}

#[test]
fn an_admin_manages_only_confined_sources_of_its_own_project() {
    inside("confined_git::an_admin_manages_only_confined_sources_of_its_own_project", || {
        let (host, repository) = (cluster(), Repository::new());
        repository.commit("compose.yaml", &web("nginx:1.27", ""));
        let url = repository.serve(SERVER, "t0ken");
        let (anna, ben) = (member(&host, "anna", "admin"), member(&host, "ben", "deployer"));
        let with_token = |machine: &crate::harness::Sandbox, words: &str| {
            machine.write("token", "t0ken");
            let token = std::fs::File::open(machine.project().join("token")).unwrap();
            let mut command = machine.command(&format!("{words} --token-stdin"));
            machine.end_of(command.stdin(token).spawn().unwrap())
        };
        well(&with_token(&host.sandbox, &format!("-p blog deploy git {url} --approve")));

        let add = format!("deploy git {url} --confined");
        refused(&ben.run(&add), 1, "is not an admin of any project");
        refused(&anna.run(&format!("deploy git {url}")), 1, "can add `--confined`");
        refused(&anna.run(&add), 1, "cannot read the repository");
        refused(&with_token(&anna, &format!("-p blog {add}")), 1, "no role in project `blog`");
        refused(&anna.run("deploy rm blog"), 1, "no role in project `blog`");
        for (url, words) in [
            (repository.path(), "can only be chosen on a host"),
            (repository.serve("127.0.0.1", "t0ken"), "which only hosts reach"),
            (format!("git://{SERVER}/shop"), "this kind of repository URL"),
        ] {
            refused(&anna.run(&format!("deploy git {url} --confined")), 1, words);
        }
        well(&with_token(&anna, &add));
        assert!(anna.run("deploy status shop").stdout.contains("confined"));
        well(&ben.run("deploy sync shop"));
        repository.commit("compose.yaml", &format!("name: blog\n{}", web("nginx:1.27", "")));
        refused(&anna.run(&add), 1, "no role in project `blog`");
        well(&anna.run("deploy rm shop"));

        well(&host.run(&format!("-p shop deploy git {url} --approve")));
        refused(&anna.run("deploy rm shop"), 1, "it is not confined");
        refused(&anna.run(&format!("-p shop {add}")), 1, "it is not confined");
    });
}
