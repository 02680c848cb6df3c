//! Copies real folders with the tools of this machine. `tests/kubernetes/migrate.py` does it with BusyBox.

use std::process::Command;
use std::rc::Rc;

use super::*;
use crate::program::Program;
use crate::shell::INTERPRETER;

struct Folders(tempfile::TempDir);

impl Folders {
    fn new(script: &str) -> Self {
        let folders = Self(tempfile::tempdir().unwrap());
        folders.sh(".", "mkdir from to to/lost+found");
        folders.sh("from", script);
        folders
    }

    fn sh(&self, side: &str, script: &str) -> String {
        let output = Command::new("bash")
            .args(["-ec", script])
            .current_dir(self.0.path().join(side))
            .output()
            .unwrap();
        assert!(output.status.success(), "{script}: {output:?}");
        output.stdout.escape_ascii().to_string()
    }

    fn transfer(&self, file: Option<&str>) -> Transfer {
        let tree = |side: &str| {
            let shell = Rc::new(
                Program::new("env")
                    .args(["LC_ALL=C", "TAR_OPTIONS=--no-unquote", "bash"])
                    .args(&INTERPRETER[1..]),
            );
            Tree::new(shell, side.to_owned(), self.0.path().join(side).display().to_string(), file)
        };
        Transfer::new("data".to_owned(), tree("from"), tree("to"))
    }
}

#[tokio::test]
async fn last_pass_sends_only_changes_and_leaves_an_equal_copy() {
    let large = "head -c 9M /dev/urandom >a";
    let odd = r#"for n in -rf "it's" '$(x) {} *' $'new\nline' $'\xff\x81' 'b\n' ' '; do echo x >>"./$n"; done"#;
    let cases = [
        ("", "", 0),
        ("echo 1 >a; echo 1 >b", "echo 2 >a; touch -r b a", 2),
        ("mkdir -p a/b; echo 1 >a/b/c", "rm -r a", 0),
        ("mkdir a; touch a/b c", "rm -r a c; mkdir c; touch c/b; ln -s c a", 1),
        ("mkdir c; touch c/b; ln -s c a", "rm a; mkdir a; echo 1 >a/b", 2),
        ("ln -s /nowhere a; mkfifo p", "ln -sf ../b a", 4),
        ("echo 1 >a; mkdir d", "chmod 4750 a; chmod 2770 d; chmod 700 .; touch -d @5 a d", 0),
        ("echo 1 >a; ln a b", "echo 2 >a; ln a c", 2),
        ("echo 1 >a; ln a b", "rm b; cp a b", 2),
        (odd, odd, 28),
        (large, "echo changed | dd of=a bs=1M seek=5 conv=notrunc", BLOCK_SIZE),
        (large, "echo >>a", (1 << 20) + 1),
        (large, "truncate -s 8M a", 0),
        (large, "truncate -s 1 a", 1),
        (large, "truncate -s 0 a; truncate -s 16M a", 3 * BLOCK_SIZE),
        ("", "truncate -s 16M a", 0),
        ("seq -f %0200g 600 | xargs touch", "rm *1", 0),
    ];
    let describe = "{ find -printf '%p %M %n %l\n' ! -type l -printf '%p %Ts\n'; find -type f -exec sha1sum {} +; } | sort";
    for (before, change, expected) in cases {
        let folders = Folders::new(before);
        let mut transfer = folders.transfer(None);
        transfer.pass(Pass::Live, &|_| ()).await.unwrap();
        folders.sh("from", change);
        assert_eq!(transfer.pass(Pass::Last, &|_| ()).await, Ok(expected), "{before}; {change}");
        assert_eq!(folders.sh("to", describe), folders.sh("from", describe), "{change}");
        assert_eq!(folders.transfer(None).pass(Pass::Last, &|_| ()).await, Ok(0), "{change}");
    }
}

#[tokio::test]
async fn single_file_leaves_its_neighbours_alone() {
    let folders = Folders::new("echo 1 >a; echo 2 >b");
    folders.transfer(Some("a")).pass(Pass::Last, &|_| ()).await.unwrap();
    assert_eq!(folders.sh("to", "echo -n *"), "a lost+found");
}

#[tokio::test]
async fn damaged_copy_and_late_write_fail_the_last_pass() {
    let (name, path) = ("data".to_owned(), "./a".to_owned());
    let mismatch = Problem::Mismatch { name: name.clone(), path: path.clone() };
    for (side, script, problem) in [
        ("to", "echo 2 >a", mismatch),
        ("from", "echo 2 >>a", Problem::StillWritten { name, path }),
    ] {
        let folders = Folders::new("echo 1 >a");
        let disturb = |event: Event<'_>| {
            if matches!(event, Event::Status(text) if text.starts_with("checking")) {
                folders.sh(side, script);
            }
        };
        assert_eq!(folders.transfer(None).pass(Pass::Last, &disturb).await, Err(problem.into()));
    }
}
