//! What backups contain, and how apps come back from them. This file has the shared helpers. Hooks, locks and
//! interrupted swaps are in `snapshots`, and servers in `repositories`.

mod capture;
mod doubts;
mod partial;
mod recovery;

use std::path::{Path, PathBuf};

use muster::api::{BackedUp, SavedVolume};

use crate::support::{Cluster, CommandOutput};
use crate::volumes::snapshots::{RESTIC, weaken_key};

const IMAGES: [&str; 2] = ["busybox:1", RESTIC];

/// Runs a shell command on h1 in `/srv`, which no other host sees.
fn sh(cluster: &Cluster, line: &str) -> CommandOutput {
    cluster.shell("h1", Path::new("/srv"), line)
}

/// Writes a Compose file into a folder below `/srv` on h1, and deploys it from there.
#[track_caller]
fn up(cluster: &Cluster, folder: &str, text: &str) {
    let source = cluster.compose(folder, text);
    let copy = format!("mkdir -p {folder} && cp {}/compose.yaml {folder}", source.display());
    sh(cluster, &format!("{copy} && cd {folder} && MUSTER up")).success();
}

/// Runs a script in the service `store` of an app.
#[track_caller]
fn inside(cluster: &Cluster, app: &str, script: &str) -> String {
    cluster.muster("h1", &["exec", "-p", app, "-T", "store", "sh", "-c", script]).success()
}

/// The folder with the repository `nas` and its password `pass`. It outlives the hosts.
fn share(cluster: &Cluster) -> PathBuf {
    cluster.folder("backups")
}

/// Runs `backup set` for the repository in [`share`].
#[track_caller]
fn set_backups(cluster: &Cluster, options: &str) {
    let set = format!("MUSTER backup set $PWD/nas --password-file pass {options}");
    cluster.shell("h1", &share(cluster), &set).success();
}

/// Creates the repository, without a schedule.
#[track_caller]
fn create_repository(cluster: &Cluster, options: &str) {
    cluster.shell("h1", &share(cluster), "mkdir nas && echo 'a b c' >pass").success();
    set_backups(cluster, &format!("--no-schedule {options}"));
    weaken_key(cluster, &share(cluster), "nas");
}

#[track_caller]
fn back_up(cluster: &Cluster) -> BackedUp {
    sh(cluster, "MUSTER backup run --json").json()
}

/// Returns the short id of the snapshot that a backup has made of a volume.
#[track_caller]
fn snapshot_of(backup: &BackedUp, volume: &str) -> String {
    let mut all = backup.hosts.iter().flat_map(|host| &host.volumes);
    match all.find(|saved| saved.volume == volume) {
        Some(SavedVolume { snapshot: Some(id), .. }) => id[..8].to_owned(),
        _ => panic!("`{volume}` has no snapshot: {backup:?}"),
    }
}

/// Returns the largest pack file in the repository.
#[track_caller]
fn largest_pack(cluster: &Cluster) -> String {
    cluster.shell("h1", &share(cluster), "ls -S $PWD/nas/data/*/* | head -n 1").success()
}

/// Asserts that a text contains all phrases.
#[track_caller]
fn assert_mentions(text: &str, phrases: &[&str]) {
    for phrase in phrases {
        assert!(text.contains(phrase), "`{phrase}` is not in:\n{text}");
    }
}

/// Asserts the exit code of a command, and that it prints all phrases to either stream.
#[track_caller]
fn assert_prints(cluster: &Cluster, line: &str, code: i32, phrases: &[&str]) {
    let output = sh(cluster, line);
    assert_eq!(output.code, code, "{line}: {output:?}");
    assert_mentions(&format!("{}{}", output.stdout, output.stderr), phrases);
}
