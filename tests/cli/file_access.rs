//! Traces system calls to check which files read-only commands open.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::harness::Cluster;

/// Each way to name a file, and one outside the project's folder for each.
const FILE: &str = "
include: [../included.yaml]
services:
  web:
    image: nginx:1.27
    env_file: [../web.env, link.env]
    extends: { file: ../base.yaml, service: base }
    configs: [page]
configs:
  page: { file: ../page.html }
";
/// An included file has the variables of the `.env` beside it.
const REFERENCED: [&str; 6] =
    [".env", "base.yaml", "included.yaml", "linked.env", "page.html", "web.env"];
const UNREFERENCED: [&str; 2] = ["compose.override.yaml", "other.env"];

/// System calls that take a path and change nothing there.
const READ_SYSCALLS: &str = "access chdir execve faccessat faccessat2 getcwd lstat newfstatat readlink readlinkat stat \
                       statfs statx";
const OPEN_SYSCALLS: [&str; 3] = ["open", "openat", "openat2"];
const WRITE_FLAGS: [&str; 4] = ["O_WRONLY", "O_RDWR", "O_CREAT", "O_TRUNC"];

/// What a command did to files.
#[derive(Default)]
struct FileAccesses {
    /// Files opened for reading, with symlinks resolved.
    read: BTreeSet<PathBuf>,
    /// System calls that change something, or may.
    changes: Vec<String>,
}

impl FileAccesses {
    /// Takes a line of `strace -f -y`, such as `17 openat(AT_FDCWD</>, "a", O_RDONLY) = 3</a>`.
    fn parse_line(&mut self, line: &str) {
        let Some((call, rest)) = line.split_once('(') else { return };
        let call = call.rsplit(' ').next().unwrap();
        // The thread was killed before strace could read its system call.
        if call == "???" {
            return;
        }
        let is_write = WRITE_FLAGS.iter().any(|flag| rest.contains(flag));
        if OPEN_SYSCALLS.contains(&call) && (!is_write || rest.contains("\"/dev/")) {
            let opened = rest.rsplit_once("= ").and_then(|(_, result)| result.split_once('<'));
            self.read.extend(opened.map(|(_, path)| PathBuf::from(path.trim_end_matches('>'))));
        } else if !READ_SYSCALLS.split(' ').any(|known| known == call) {
            self.changes.push(line.to_owned());
        }
    }
}

#[test]
fn row_41_read_only_commands_open_only_referenced_files() {
    assert!(Path::new("/usr/bin/strace").exists(), "`strace` is missing; run `make setup`");
    let cluster = Cluster::new(FILE);
    let project = cluster.sandbox.project();
    let folder = project.parent().unwrap();
    for name in REFERENCED.iter().chain(&UNREFERENCED) {
        let text = if name.ends_with(".yaml") { "services: {base: {image: x}}" } else { "A=1" };
        fs::write(folder.join(name), text).unwrap();
    }
    symlink("../linked.env", project.join("link.env")).unwrap();
    let log = folder.join("strace.log");
    let options = ["-fqqy", "--trace=%file", "--signal=none", "-o", log.to_str().unwrap()];
    for message in ["config", "check", "plan"] {
        let command = cluster.sandbox.run_by("strace", &options, message).spawn().unwrap();
        let output = cluster.sandbox.end_of(command);
        assert!([0, 2].contains(&output.code), "{message}: {output:?}");
        let mut seen = FileAccesses::default();
        fs::read_to_string(&log).unwrap().lines().for_each(|line| seen.parse_line(line));
        assert_eq!(seen.changes, Vec::<String>::new(), "{message}");
        seen.read.retain(|path| path.starts_with(folder) && !path.starts_with(&project));
        let mut expected: BTreeSet<PathBuf> =
            REFERENCED.iter().map(|name| folder.join(name)).collect();
        if message == "config" {
            // It prints where a config is, not what is in it.
            expected.remove(&folder.join("page.html"));
        }
        assert_eq!(seen.read, expected, "{message}");
    }
}
