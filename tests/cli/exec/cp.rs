//! `muster cp` against a fake agent that keeps files in memory.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::PathBuf;

use muster::api::{ApiError, CopyStep};
use muster::docker::fake::{FakeNode, FakeTree};

use crate::harness::{Cluster, check};

const SHOP: &str = "services: {web: {image: \"nginx:1.27\", deploy: {replicas: 2}}}\n";

/// A service whose containers have a few files.
fn shop() -> Cluster {
    let cluster = Cluster::running_quietly(SHOP);
    files(&cluster, |files| {
        let mut file = |path: &str, text: &str, mode| {
            files.put(path, FakeNode::File(text.to_owned().into()), mode);
        };
        file("/srv/site/index.html", "<p>", 0o640);
        file("/srv/site/deep/data", "data", 0o600);
        file("/tmp/cut", &"x".repeat(100_000), 0o644);
        for (path, mode) in [("/srv", 0o755), ("/srv/site", 0o750), ("/srv/site/deep", 0o755)] {
            files.put(path, FakeNode::Folder, mode);
        }
        files.put("/srv/link", FakeNode::Link("site".to_owned()), 0o777);
        files.put("/srv/site/home", FakeNode::Link("index.html".to_owned()), 0o777);
        files.put("/srv/lost", FakeNode::Link("nowhere".to_owned()), 0o777);
    });
    cluster
}

fn files<T>(cluster: &Cluster, body: impl FnOnce(&mut FakeTree) -> T) -> T {
    let files = cluster.agent.state().files.clone();
    let mut files = files.lock().unwrap();
    body(&mut files)
}

/// Describes a path in the containers: its permissions and content, or its link target.
fn container_entry(cluster: &Cluster, path: &str) -> String {
    files(cluster, |files| match files.get(path) {
        None => "nothing".to_owned(),
        Some(file) => match &file.node {
            FakeNode::Folder => format!("folder {:o}", file.mode),
            FakeNode::Link(target) => format!("link {target}"),
            FakeNode::File(bytes) => {
                format!("file {:o} {}", file.mode, String::from_utf8_lossy(bytes))
            }
        },
    })
}

/// Describes a path in the project folder in the same way.
fn local_entry(cluster: &Cluster, path: &str) -> String {
    let path = cluster.sandbox.project().join(path);
    let Ok(found) = fs::symlink_metadata(&path) else { return "nothing".to_owned() };
    let mode = found.permissions().mode() & 0o7777;
    if found.is_symlink() {
        return format!("link {}", fs::read_link(&path).unwrap().display());
    }
    if found.is_dir() {
        return format!("folder {mode:o}");
    }
    format!("file {mode:o} {}", fs::read_to_string(&path).unwrap())
}

fn write(cluster: &Cluster, path: &str, text: &str, mode: u32) -> PathBuf {
    cluster.sandbox.write(path, text);
    let path = cluster.sandbox.project().join(path);
    fs::set_permissions(&path, fs::Permissions::from_mode(mode)).unwrap();
    path
}

/// Copies from the project into the containers, and checks the result.
#[track_caller]
fn check_upload(from: &str, to: &str, expected: &[(&str, &str)]) {
    let cluster = shop();
    write(&cluster, "a/one", "1", 0o640);
    write(&cluster, "a/b/two", "2", 0o600);
    symlink("a", cluster.sandbox.project().join("link")).unwrap();
    let output = cluster.run(&format!("cp -q {from} {to}"));
    check(&output, 0, "", "");
    for (path, expected) in expected {
        assert_eq!(container_entry(&cluster, path), *expected, "{path}");
    }
}

#[test]
fn upload_destinations_match_docker_cp() {
    check_upload("a/one", "web:/srv", &[("/srv/one", "file 640 1")]);
    check_upload("a/one", "web:srv/new", &[("/srv/new", "file 640 1")]);
    check_upload("a/one", "web:/srv/link", &[("/srv/site/one", "file 640 1")]);
    check_upload("a/one", "web:/srv/lost", &[("/srv/nowhere", "file 640 1")]);
    check_upload("a/one", "web:/srv/site/home", &[("/srv/site/index.html", "file 640 1")]);
    let tree = [("/srv/a/one", "file 640 1"), ("/srv/a/b/two", "file 600 2")];
    check_upload("a", "web:/srv", &tree);
    check_upload("./a/", "web:/srv/", &tree);
    check_upload("a", "web:/srv/a", &tree);
    check_upload("link/", "web:/srv/a", &tree);
    check_upload("link/", "web:/srv/site", &[("/srv/site/link/one", "file 640 1")]);
    check_upload("a/.", "web:/srv", &[("/srv/one", "file 640 1"), ("/srv/a", "nothing")]);
    check_upload("a/.", "web:/srv/new", &[("/srv/new/b/two", "file 600 2")]);
    check_upload("link", "web:/srv/new", &[("/srv/new", "link a")]);
    check_upload("-L link", "web:/srv/new", &[("/srv/new/one", "file 640 1")]);
    check_upload("-L link", "web:/srv/site", &[("/srv/site/link/one", "file 640 1")]);
}

/// Copies from a container, and checks the result.
#[track_caller]
fn check_download(from: &str, to: &str, expected: &[(&str, &str)]) {
    let cluster = shop();
    write(&cluster, "there/kept", "kept", 0o600);
    write(&cluster, "file", "old", 0o600);
    symlink("there", cluster.sandbox.project().join("to-there")).unwrap();
    let output = cluster.run(&format!("cp -q {from} {to}"));
    check(&output, 0, "", "");
    for (path, expected) in expected {
        assert_eq!(local_entry(&cluster, path), *expected, "{path}");
    }
}

#[test]
fn download_destinations_match_docker_cp() {
    let page = "file 640 <p>";
    check_download("web:/srv/site/index.html", ".", &[("index.html", page)]);
    check_download("web:/srv/site/index.html", "there/", &[("there/index.html", page)]);
    check_download("web:srv/site/index.html", "to-there", &[("there/index.html", page)]);
    check_download("web:/srv/site/index.html", "file", &[("file", page)]);
    check_download("web:/srv/site/index.html", "new", &[("new", page)]);
    let check_tree = |from: &str, to: &str, folder: &str, more: &[(&str, &str)]| {
        let paths = ["index.html", "deep/data", "home"].map(|path| format!("{folder}/{path}"));
        let tree = paths.iter().map(String::as_str).zip([page, "file 600 data", "link index.html"]);
        let mut expected: Vec<(&str, &str)> = tree.collect();
        expected.extend_from_slice(more);
        check_download(from, to, &expected);
    };
    check_tree("web:/srv/site", ".", "site", &[("site", "folder 750")]);
    check_tree("web:/srv/site/", "there", "there/site", &[("there/kept", "file 600 kept")]);
    check_tree("web:/srv/site", "new", "new", &[("new", "folder 750")]);
    check_tree("web:/srv/site/.", "new/", "new", &[("new", "folder 750")]);
    check_tree("web:/srv/site/.", "there", "there", &[("there/kept", "file 600 kept")]);
    check_tree("web:/srv/link/", "there", "there/link", &[]);
    check_tree("-L web:/srv/link", "new", "new", &[]);
    check_download("web:/srv/link", "new", &[("new", "link site")]);
    check_download("-L web:/srv/site/home", "there", &[("there/home", page)]);
}

#[test]
fn cp_prints_a_summary() {
    let cluster = shop();
    let message = "copied 3 files, 7B from `web:/srv/site` to `out`: replica 1 on `alpha`\n";
    check(&cluster.run("cp web:/srv/site out"), 0, "", message);
    let message = "copied 3 files, 7B from `out` to `web:/tmp/`: replica 2 on `beta`\n";
    check(&cluster.run("cp --index 2 out web:/tmp/"), 0, "", message);
    assert_eq!(container_entry(&cluster, "/tmp/out/deep/data"), "file 600 data");
    let copied = cluster.json("cp --json web:/srv/site/index.html page");
    let expected = serde_json::json!({
        "from": "web:/srv/site/index.html", "to": "page",
        "replicas": [{"index": 1, "host": "alpha"}], "files": 1, "bytes": 3,
    });
    assert_eq!(copied, expected);
    let steps: Vec<_> = cluster.agent.state().copied.iter().map(|request| request.index).collect();
    assert_eq!(steps[..4], [None, Some(1), Some(2), Some(2)], "the copy is of what was looked at");
}

#[test]
fn cp_uploads_to_all_replicas() {
    let cluster = shop();
    // The fake starts replicas when it is queried.
    cluster.succeeds("ps -q");
    write(&cluster, "one", "1", 0o644);
    let message =
        "copied 1 file, 1B from `one` to `web:/tmp`: replica 1 on `alpha`, replica 2 on `beta`\n";
    check(&cluster.run("cp one web:/tmp"), 0, "", message);
    let state = cluster.agent.state();
    let is_write = |step: &CopyStep| matches!(step, CopyStep::Write { .. });
    let written = state.copied.iter().filter(|request| is_write(&request.step));
    assert_eq!(written.map(|request| request.index).collect::<Vec<_>>(), [Some(1), Some(2)]);
    drop(state);
    let message = "\
error: cannot copy standard input to several replicas
  hint: choose one with `--index`, or copy a file
";
    check(&cluster.run("cp - web:/tmp"), 1, "", message);
}

#[test]
fn dash_means_a_tar_stream() {
    let cluster = shop();
    let mut out = cluster.sandbox.command("cp web:/srv/site -");
    let out = out.output().unwrap();
    assert_eq!(out.status.code(), Some(0), "{}", String::from_utf8_lossy(&out.stderr));
    let mut archive = tar::Archive::new(out.stdout.as_slice());
    let names = archive.entries().unwrap();
    let names: Vec<_> =
        names.map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect();
    assert_eq!(names, ["site/", "site/deep/", "site/deep/data", "site/home", "site/index.html"]);
    let expected = format!(
        "copied {}KiB from `web:/srv/site` to `-`: replica 1 on `alpha`\n",
        out.stdout.len() as f64 / 1024.0
    );
    assert_eq!(String::from_utf8_lossy(&out.stderr), expected);
    check(&cluster.run_with_input("cp -q --index 1 - web:/tmp", &out.stdout), 0, "", "");
    assert_eq!(container_entry(&cluster, "/tmp/site/deep/data"), "file 600 data");
    let message = "\
error: folder `/tmp/none` does not exist, so a stream cannot be unpacked there
  hint: create the folder, or choose another one
";
    check(&cluster.run("cp --index 1 - web:/tmp/none"), 1, "", message);
    let message = "\
error: `--json` and `-` both use standard output
  hint: remove one of them
";
    check(&cluster.run("cp --json web:/srv -"), 1, "", message);
}

#[test]
fn large_file_round_trips_unchanged() {
    let cluster = shop();
    let bytes: Vec<u8> = (0..5 << 20).map(|at: usize| (at ^ (at >> 11)) as u8).collect();
    let folder = cluster.sandbox.project();
    fs::write(folder.join("in"), &bytes).unwrap();
    check(&cluster.run("cp -q in web:/tmp/much"), 0, "", "");
    check(&cluster.run("cp -q web:/tmp/much out"), 0, "", "");
    assert!(fs::read(folder.join("out")).unwrap() == bytes);
}

#[test]
fn uploads_belong_to_root_unless_ownership_is_preserved() {
    let cluster = shop();
    let path = write(&cluster, "one", "1", 0o644);
    let ours = fs::metadata(path).unwrap();
    for (option, expected) in [("", (0, 0)), ("-a", (u64::from(ours.uid()), u64::from(ours.gid())))]
    {
        check(&cluster.run(&format!("cp -q {option} one web:/tmp")), 0, "", "");
        let owner = files(&cluster, |files| files.get("/tmp/one").unwrap().owner);
        assert_eq!(owner, expected);
    }
}

#[test]
fn cp_errors_are_one_sentence() {
    let cluster = shop();
    write(&cluster, "one", "1", 0o644);
    write(&cluster, "a/two", "2", 0o644);
    for (message, expected) in [
        (
            "cp one two",
            "neither `one` nor `two` is in a service\n  \
             hint: use `SERVICE:PATH` for a path in a service",
        ),
        (
            "cp web:/a web:/b",
            "both `web:/a` and `web:/b` are in services\n  \
             hint: use two steps: `muster cp web:/a - | muster cp - SERVICE:FOLDER`",
        ),
        ("cp web: .", "`web:` has no path in service `web`\n  hint: use `web:/` for all files"),
        ("cp nothing:/a .", "app `shop` has no service `nothing`"),
        ("cp web:/none .", "`/none` does not exist in replica 1 of `web` on `alpha`"),
        ("cp -L web:/srv/lost .", "`/srv/nowhere` does not exist in replica 1 of `web` on `alpha`"),
        (
            "cp web:/srv/site one",
            "cannot copy folder `/srv/site` to `[DIR]/shop/one`, which is not a folder\n  \
             hint: choose a folder or a new name",
        ),
        (
            "cp web:/srv no/where",
            "folder `[DIR]/shop/no` does not exist\n  \
             hint: create the folder first",
        ),
        (
            "cp one web:/srv/new/",
            "folder `/srv/new` does not exist\n  \
             hint: create the folder, or remove the `/` to use this name for the file",
        ),
        (
            "cp a web:/srv/site/index.html",
            "cannot copy folder `[DIR]/shop/a` to `/srv/site/index.html`, which is not a \
             folder\n  hint: choose a folder or a new name",
        ),
        (
            "cp none web:/srv",
            "cannot read `[DIR]/shop/none`: No such file or directory (os error 2)",
        ),
    ] {
        check(&cluster.run(message), 1, "", &format!("error: {expected}\n"));
    }
    let state = cluster.agent.state();
    assert!(state.copied.iter().all(|request| matches!(request.step, CopyStep::Look { .. })));
}

#[test]
fn interrupted_copy_warns_that_it_may_be_incomplete() {
    let cluster = shop();
    let message = "\
error: the copy was interrupted and may be incomplete: \
the connection closed before the response was complete
";
    check(&cluster.run("cp web:/tmp/cut out"), 3, "", message);
    let half = cluster.sandbox.command("cp web:/tmp/cut -").output().unwrap();
    assert_eq!(half.status.code(), Some(3));
    assert_eq!(String::from_utf8_lossy(&half.stderr), message);
    assert!(!half.stdout.is_empty());
    write(&cluster, "one", "1", 0o644);
    files(&cluster, |files| files.put("/tmp/cut", FakeNode::Folder, 0o755));
    let message = "\
error: the copy was interrupted and may be incomplete: lost the connection to host `beta`
";
    check(&cluster.run("cp one web:/tmp/cut"), 3, "", message);
    cluster.agent.state().next_error = Some(ApiError::cluster("host `beta` does not answer"));
    check(&cluster.run("cp one web:/tmp"), 3, "", "error: host `beta` does not answer\n");
}

#[test]
fn special_files_are_skipped_or_rejected() {
    let cluster = shop();
    let folder = cluster.sandbox.project().join("a");
    fs::create_dir(&folder).unwrap();
    let _socket = std::os::unix::net::UnixListener::bind(folder.join("socket")).unwrap();
    let message = "\
warning: skipped, because they are neither files, folders nor links: `[DIR]/shop/a/socket`
copied 0 files, 0B from `a` to `web:/tmp`: replica 1 on `alpha`, replica 2 on `beta`
";
    check(&cluster.run("cp a web:/tmp"), 0, "", message);
    let message = "\
error: `[DIR]/shop/a/socket` is neither a file, a folder nor a link
  hint: copy its output with `muster exec -T SERVICE tee FILE`
";
    check(&cluster.run("cp a/socket web:/tmp"), 1, "", message);
}
