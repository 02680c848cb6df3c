//! Interactive sessions on real hosts: exec in remote containers over pipes and terminals, runs with stdin, both from
//! outside the cluster too, and cleanup after a disconnect.

use std::path::{Path, PathBuf};

use crate::support::{Cluster, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, wait_for};

const HOSTS: [&str; 2] = ["h1", "h2"];

const FILE: &str = "services:
  page:
    image: debian:bookworm-slim
    command: sleep 100000
    stop_signal: SIGKILL
  idle:
    image: debian:bookworm-slim
    command: sleep 100000
    deploy: { replicas: 0 }
";

/// Bytes that are piped through a container.
const PIPED_BYTES: usize = 8 << 20;

#[test]
fn interactive_exec_works_across_hosts() {
    let cluster = Cluster::with_images(2, &["debian:bookworm-slim"]);
    let folder = cluster.up("h1", "front", FILE, &[]);
    let [there, here] = cluster.host_and_other("page");
    for host in HOSTS {
        check_exec_from(&cluster, host, &folder);
    }
    check_errors(&cluster, &here, &folder);
    check_run_stdin(&cluster, &here, &folder);
    check_terminal_size(&cluster, &here, &folder);
    check_disconnect_cleanup(&cluster, &here, &there, &folder);
    await_no_sessions(&cluster);
    check_audit_log(&cluster, &here, &there);
    check_remote_operator(&cluster, &folder);
    check_lost_host(&cluster, &here, &there, &folder);
}

fn check_exec_from(cluster: &Cluster, host: &str, folder: &Path) {
    let both = cluster.muster_in(
        host,
        folder,
        &["exec", "page", "sh", "-c", "echo out; echo err >&2; exit 3"],
    );
    assert_eq!((both.code, both.stdout.as_str(), both.stderr.as_str()), (3, "out\n", "err\n"));
    let args = ["exec", "-e", "A=a b", "-u", "5:6", "-w", "/tmp", "--index", "1", "page"];
    let script = ["sh", "-c", "echo \"$A\"; id -u; id -g; pwd; hostname"];
    let seen = cluster.muster_in(host, folder, &[&args[..], &script].concat());
    assert_eq!((seen.code, seen.stdout.as_str()), (0, "a b\n5\n6\n/tmp\npage-1\n"), "{seen:?}");
    let missing = cluster.muster_in(host, folder, &["exec", "page", "nosuch"]);
    assert!(matches!(missing.code, 126 | 127), "{missing:?}");
    assert!(missing.stdout.contains("nosuch"), "as Docker has it: {missing:?}");
    cluster.muster_in(host, folder, &["exec", "-d", "page", "touch", "/tmp/detached"]).success();
    wait_for("it was done", SHORT_TIMEOUT, || {
        cluster.muster_in(host, folder, &["exec", "page", "rm", "/tmp/detached"]).code == 0
    });
    let bytes: Vec<u8> = (0..PIPED_BYTES).map(|at| (at ^ (at >> 11) ^ (at >> 19)) as u8).collect();
    std::fs::write(folder.join("in"), &bytes).expect("the folder is ours");
    let line = "MUSTER exec -T page cat <in >out && MUSTER exec -T page wc -c <in";
    let piped = cluster.shell(host, folder, line).success();
    assert_eq!(piped, PIPED_BYTES.to_string());
    let out = std::fs::read(folder.join("out")).expect("it was written");
    assert!(out == bytes, "{} bytes of {PIPED_BYTES} came back", out.len());
}

fn check_errors(cluster: &Cluster, host: &str, folder: &Path) {
    for (words, expected) in [
        (&["exec", "nothing", "ls"][..], "no service `nothing`"),
        (&["exec", "--index", "7", "page", "ls"], "service `page` has no replica 7"),
        (&["exec", "idle", "ls"], "no replica of `idle` is running"),
    ] {
        let output = cluster.muster_in(host, folder, words);
        assert_eq!((output.code, output.stdout.as_str()), (1, ""), "{output:?}");
        assert!(output.stderr.contains(expected) && output.stderr.contains("hint: "), "{output:?}");
    }
}

fn check_run_stdin(cluster: &Cluster, host: &str, folder: &Path) {
    for _ in 0..3 {
        // The program writes before a client can attach, and its prompt has no newline.
        let line = "echo typed | MUSTER run --rm page sh -c \
                    'echo first; echo bad >&2; printf asked; read word; echo \" $word\"; cat; exit 4'";
        let run = cluster.shell(host, folder, line);
        let expected = (4, "first\nasked typed\n", "bad\n");
        assert_eq!((run.code, run.stdout.as_str(), run.stderr.as_str()), expected);
    }
    let line = "MUSTER run --rm page cat <in >out";
    cluster.shell(host, folder, line).success();
    let is_same =
        || std::fs::read(folder.join("in")).ok() == std::fs::read(folder.join("out")).ok();
    assert!(is_same(), "a run gets its input to the end");
    // The output is printed even if the run exits before the client attaches.
    let run = cluster.muster_in(host, folder, &["run", "--rm", "page", "echo", "short"]);
    assert_eq!((run.code, run.stdout.as_str()), (0, "short\n"), "{run:?}");
    let line = "echo unread | MUSTER run --rm --interactive=false page sh -c 'cat; echo none'";
    assert_eq!(cluster.shell(host, folder, line).success(), "none");
    wait_for("nothing of them is left", SHORT_TIMEOUT, || {
        HOSTS.iter().all(|host| all_containers(cluster, host, "page-run").is_empty())
    });
}

/// Asks Docker for the containers with this name, including exited ones.
fn all_containers(cluster: &Cluster, host: &str, name: &str) -> String {
    let filter = format!("label=muster.service={name}");
    cluster.docker(host, &["ps", "--all", "--quiet", "--filter", &filter])
}

/// A terminal that runs a command line on a host.
struct Terminal<'c> {
    cluster: &'c Cluster,
    host: String,
    name: &'static str,
    folder: PathBuf,
}

impl<'c> Terminal<'c> {
    /// `line` may say `exec MUSTER`, so that the file `NAME.pid` has its process id.
    fn open(
        cluster: &'c Cluster,
        host: &str,
        (name, line): (&'static str, &str),
        folder: &Path,
    ) -> Self {
        let line = line.replace("MUSTER", MUSTER);
        let script = format!(
            "stty cols 100 rows 30; tty >{name}.tty; sh -c 'echo $$ >{name}.pid; {line}'; \
             echo code $?; stty -a"
        );
        std::fs::write(folder.join(format!("{name}.sh")), script).expect("the folder is ours");
        let begin = format!(
            "mkfifo {name}.keys; exec 3<>{name}.keys; \
             exec script --quiet --flush --command 'sh {name}.sh' /dev/null <&3"
        );
        cluster.spawn_in(host, name, folder, &["sh", "-c", &begin]);
        Self { cluster, host: host.to_owned(), name, folder: folder.to_owned() }
    }

    #[track_caller]
    fn send_keys(&self, text: &str) {
        let line = format!("printf '{text}' >{}.keys", self.name);
        self.cluster.shell(&self.host, &self.folder, &line).success();
    }

    #[track_caller]
    fn await_screen(&self, needle: &str) {
        wait_for(&format!("`{needle}` is shown"), LONG_TIMEOUT, || {
            self.cluster.output_of(&self.host, self.name).contains(needle)
        });
    }

    fn file(&self, kind: &str) -> String {
        let path = self.folder.join(format!("{}.{kind}", self.name));
        std::fs::read_to_string(path).expect("it was written").trim().to_owned()
    }
}

fn check_terminal_size(cluster: &Cluster, host: &str, folder: &Path) {
    for (name, line) in
        [("shell", "exec MUSTER exec page sh"), ("single", "exec MUSTER run --rm page sh")]
    {
        let terminal = Terminal::open(cluster, host, (name, line), folder);
        terminal.send_keys("stty size; echo is-$((40+2))\\n");
        terminal.await_screen("is-42");
        terminal.await_screen("30 100");
        let tty = terminal.file("tty");
        let resize = ["stty", "-F", &tty, "cols", "132", "rows", "43"];
        cluster.exec(host, &resize).success();
        wait_for("the new size is seen", SHORT_TIMEOUT, || {
            terminal.send_keys("stty size\\n");
            cluster.output_of(host, name).contains("43 132")
        });
        // Ctrl-C interrupts the remote process, not the local one.
        terminal.send_keys("sh -c \"echo on-$((1+1)); sleep 1000\"\\n");
        terminal.await_screen("on-2");
        terminal.send_keys("\\003");
        terminal.send_keys("exit 7\\n");
        terminal.await_screen("code 7");
        terminal.await_screen(" icanon");
        wait_for("the terminal is done", SHORT_TIMEOUT, || !cluster.is_running(host, name));
    }
}

/// Whether a container of the page has such a process.
fn has_process(cluster: &Cluster, host: &str, needle: &str) -> bool {
    let id = cluster.containers(host, "page").pop().expect("it runs");
    cluster.docker(host, &["top", &id]).contains(needle)
}

fn check_disconnect_cleanup(cluster: &Cluster, local: &str, remote: &str, folder: &Path) {
    // Over pipes, with stdin held open.
    let line = format!("mkfifo held; exec 3<>held; exec {MUSTER} exec page cat /dev/stdin <&3");
    cluster.spawn_in(local, "pipes", folder, &["sh", "-c", &line]);
    wait_for("it runs there", SHORT_TIMEOUT, || has_process(cluster, remote, "cat /dev/stdin"));
    cluster.control(&["stop", local, "pipes", "KILL"]);
    wait_for("its input was closed", SHORT_TIMEOUT, || {
        !has_process(cluster, remote, "cat /dev/stdin")
    });
    // In a terminal, with a program that does not wait for input.
    let line = "exec MUSTER exec page sleep 7777";
    let terminal = Terminal::open(cluster, local, ("hung", line), folder);
    wait_for("it runs there", SHORT_TIMEOUT, || has_process(cluster, remote, "sleep 7777"));
    cluster.exec(local, &["kill", "-KILL", &terminal.file("pid")]).success();
    wait_for("it was hung up", SHORT_TIMEOUT, || !has_process(cluster, remote, "sleep 7777"));
    terminal.await_screen("code 137");
    // A program that reads nothing, with more input than the pipes can buffer.
    let line = format!("exec {MUSTER} exec -T page sleep 8888 </dev/zero");
    cluster.spawn_in(local, "flood", folder, &["sh", "-c", &line]);
    wait_for("it runs there", SHORT_TIMEOUT, || has_process(cluster, remote, "sleep 8888"));
    cluster.control(&["stop", local, "flood", "KILL"]);
    let answers = cluster.muster_in(local, folder, &["exec", "page", "echo", "well"]);
    assert_eq!(answers.success(), "well");
}

/// Agents notice disconnects within seconds, even in sessions that neither read nor write.
fn await_no_sessions(cluster: &Cluster) {
    let consoles = |host: &str| {
        let line =
            "curl -sS --unix-socket /run/muster.sock http://agent/metrics | grep ^muster_consoles";
        cluster.exec(host, &["sh", "-c", line]).success()
    };
    let none = "muster_consoles{programs=\"here\"} 0\nmuster_consoles{programs=\"away\"} 0";
    for host in HOSTS {
        wait_for("nobody sits there any more", SHORT_TIMEOUT, || consoles(host) == none);
    }
}

fn check_audit_log(cluster: &Cluster, local: &str, remote: &str) {
    for host in [local, remote] {
        let log = cluster.muster(host, &["access", "audit"]).success();
        assert!(log.contains("exec front page/1 sh"), "{log}");
        assert!(!log.contains("echo out"), "{log}");
    }
}

fn check_remote_operator(cluster: &Cluster, folder: &Path) {
    let token = cluster.muster("h1", &["access", "invite", "anna"]).success();
    let operator = |line: &str| cluster.operator(folder, line);
    operator(&format!("MUSTER context add lab {token}")).success();
    let both = operator("MUSTER --context lab exec page sh -c 'echo out; echo err >&2; exit 3'");
    assert_eq!((both.code, both.stdout.as_str(), both.stderr.as_str()), (3, "out\n", "err\n"));
    operator("MUSTER --context lab exec -T page cat <in >elsewhere").success();
    let is_same =
        std::fs::read(folder.join("in")).ok() == std::fs::read(folder.join("elsewhere")).ok();
    assert!(is_same, "all came back");
    let run = operator("echo typed | MUSTER --context lab run --rm page cat");
    assert_eq!((run.code, run.stdout.as_str()), (0, "typed\n"), "{run:?}");
    let token = cluster.muster("h1", &["access", "invite", "ben", "--role", "viewer"]).success();
    operator(&format!("MUSTER context add looks {token}")).success();
    operator("MUSTER --context looks exec page ls").assert_exit(1, "which may not change anything");
}

fn check_lost_host(cluster: &Cluster, local: &str, remote: &str, folder: &Path) {
    let line = "exec MUSTER exec page sleep 9999";
    let terminal = Terminal::open(cluster, local, ("lost", line), folder);
    wait_for("it runs there", SHORT_TIMEOUT, || has_process(cluster, remote, "sleep 9999"));
    cluster.control(&["kill", remote]);
    terminal.await_screen("error: ");
    terminal.await_screen("code 3");
    terminal.await_screen(" icanon");
}
