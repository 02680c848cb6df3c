//! `muster git add` with the repositories and servers that people have, with real agents and a fake engine.

use std::fs;

use muster::api::GitState;

use crate::access::operators::{Host, assert_ok};
use crate::git_deploys::{Repository, status, version, web};
use crate::harness::{isolated, wait_until};

#[test]
fn hints_fit_a_repository() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let add = format!("git add {}", repository.path());
        let pointer = "version https://git-lfs.github.com/spec/v1\noid sha256:0\nsize 9\n";
        repository.commit("logo.png", pointer);
        let bound = "volumes: ['db:/a']\nvolumes: {db: {driver: local, driver_opts: {type: none, o: bind, device: ../a}}}";
        for (keys, message) in [
            ("env_file: .env", "muster secret create --variable"),
            ("volumes: ['./logo.png:/logo.png:ro']", "is in Git LFS"),
            ("volumes: ['../files/site.conf:/site.conf:ro']", "is not in the repository"),
            (bound, "cannot mount `../a` from a repository"),
        ] {
            repository.commit("compose.yaml", &web("nginx:1.27", keys));
            host.refuses(&add, message);
        }
        host.refuses("git add http://127.0.0.1:1/shop", "the hosts can reach its port");
        let page = format!("git add {}/tree/main/app", repository.serve("127.0.0.1", "t"));
        host.refuses(&page, "instead of that of a page");
    });
}

#[test]
fn submodule_with_an_ssh_url_is_fetched_like_its_repository() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let url = repository.serve("127.0.0.1", "t0ken");
        repository.commit("app/compose.yaml", &version(1));
        repository
            .git(&format!("-c protocol.file.allow=always submodule add {} lib", repository.path()));
        repository.git("config -f .gitmodules submodule.lib.url ssh://git@127.0.0.1:2222/shop.git");
        repository.commit("compose.yaml", "include: [lib/app/compose.yaml]\n");
        assert_ok(&host.run_with_input(&format!("git add {url} --token-stdin"), "t0ken\n"));
    });
}

#[test]
fn branches_and_folders_can_have_unusual_names() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        let file = web("nginx:1.27", "volumes: ['./my site:/srv:ro']");
        repository.commit("my apps/shop/my site/index.html", "");
        let commit = repository.commit("my apps/shop/compose.yaml", &file);
        repository.git("branch #38-fix");
        repository.commit("my apps/shop/compose.yaml", "not a project");
        repository.git("branch a/refs/heads/#38-fix");
        let mut add = host.sandbox.command(&format!("git add {} -b #38-fix", repository.path()));
        let added = add.args(["--path", "my apps/shop"]).output().unwrap();
        assert!(added.status.success(), "{added:?}");
        assert_eq!(status(&host).running_commit, Some(commit));
    });
}

#[test]
fn failed_poll_is_retried_before_the_interval_ends() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("compose.yaml", &version(1));
        host.succeeds(&format!("git add {} --every 1h", repository.path()));
        let second = Some(repository.commit("compose.yaml", &version(2)));
        let [here, away] = ["", ".away"].map(|end| format!("{}{end}", repository.path()));
        fs::rename(&here, &away).unwrap();
        host.refuses("git sync shop", "cannot read the repository");
        fs::rename(&away, &here).unwrap();
        wait_until("the retry", || status(&host).running_commit == second);
    });
}

#[test]
fn commit_for_another_app_leaves_a_stopped_service_alone() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        repository.commit("shop/compose.yaml", &version(1));
        host.succeeds(&format!("git add {} --path shop --every 5s", repository.path()));
        host.succeeds("stop -p shop");
        let commit = Some(repository.commit("wiki/compose.yaml", &version(1)));
        wait_until("the poll", || {
            let view = status(&host);
            view.latest_commit == commit && view.state != GitState::Syncing
        });
        assert_eq!(status(&host).drift, ["web: stopped"]);
    });
}
