//! Commands with `--follow` while hosts and agents stop, restart and join. Uses real agents with fake engines, in
//! separate namespaces.

use std::io::{BufRead, BufReader, Read, Write};
use std::process::Child;
use std::sync::{Arc, Mutex};

use jiff::Timestamp;

use crate::access::operators::Host;
use crate::harness::{isolated, wait_until};

const EVERYWHERE: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {mode: global}
";

/// A running command and its output so far.
struct FollowCommand {
    child: Child,
    out: Arc<Mutex<Vec<String>>>,
    err: Arc<Mutex<Vec<String>>>,
}

impl FollowCommand {
    fn new(host: &Host, args: &str) -> Self {
        let mut child = host.sandbox.command(args).spawn().unwrap();
        let out = lines(child.stdout.take().unwrap());
        let err = lines(child.stderr.take().unwrap());
        Self { child, out, err }
    }

    fn await_line(&self, needle: &str) {
        wait_until(needle, || count(&self.out, needle) > 0);
    }

    fn await_message(&self, message: &str) {
        wait_until(message, || count(&self.err, message) > 0);
    }
}

impl Drop for FollowCommand {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
        if std::thread::panicking() {
            let (out, err) =
                (self.out.lock().unwrap().join("\n"), self.err.lock().unwrap().join("\n"));
            let shown = format!("--- stdout ---\n{out}\n--- stderr ---\n{err}\n");
            std::io::stderr().write_all(shown.as_bytes()).unwrap();
        }
    }
}

fn lines(from: impl Read + Send + 'static) -> Arc<Mutex<Vec<String>>> {
    let lines = Arc::new(Mutex::new(Vec::new()));
    let into = Arc::clone(&lines);
    std::thread::spawn(move || {
        for line in BufReader::new(from).lines() {
            into.lock().unwrap().push(line.unwrap());
        }
    });
    lines
}

fn count(lines: &Mutex<Vec<String>>, needle: &str) -> usize {
    lines.lock().unwrap().iter().filter(|line| line.contains(needle)).count()
}

/// Makes the only container of a host write lines with the same timestamp.
fn write(host: &Host, texts: &[&str]) {
    let at = Timestamp::now();
    host.engine.with(|engine| {
        let id = engine.containers().unwrap().remove(0).id;
        for text in texts {
            engine.write(&id, at, text);
        }
    });
}

#[test]
fn follow_continues_when_hosts_restart_or_join() {
    isolated(|| {
        let (host, two) = (Host::new(), Host::at(7401));
        host.sandbox.write("compose.yaml", EVERYWHERE);
        host.succeeds("init --name one");
        two.join(&host, "--name two");
        host.succeeds("up --no-monitor");

        let logs = FollowCommand::new(&host, "logs -f");
        let events = FollowCommand::new(&host, "events -f");
        events.await_line("the agent of `two` started");
        write(&two, &["before"]);
        logs.await_line("before");

        // Its containers keep running without the agent.
        two.stop();
        logs.await_message("warning: no response from `two`: ");
        events.await_message("warning: no response from `two`: ");
        let stats = host.run("stats");
        assert!(stats.stderr.starts_with("warning: no response from `two`: "), "{stats:?}");
        write(&two, &["between", "between", "and between"]);
        two.start();
        logs.await_message("`two` is back");
        events.await_message("`two` is back");
        logs.await_line("and between");
        wait_until("both agents' starts", || {
            count(&events.out, "two: the agent of `two` started") == 2
        });
        for followed in [&logs, &events] {
            for message in ["warning: no response from `two`", "`two` is back"] {
                assert_eq!(count(&followed.err, message), 1, "{message}");
            }
        }

        let three = Host::at(7402);
        three.join(&host, "--name three");
        events.await_line("three: `shop/web/3` is ready");
        write(&three, &["from the new one"]);
        logs.await_line("from the new one");

        // The agent that serves the command.
        host.stop();
        write(&host, &["meanwhile"]);
        write(&two, &["meanwhile"]);
        host.start();
        for followed in [&logs, &events] {
            followed.await_message("the agent is back");
        }
        wait_until("what came meanwhile", || count(&logs.out, "meanwhile") == 2);
        events.await_line("the agent of `one` started");
        write(&host, &["last"]);
        logs.await_line("last");

        let expected = [("served", 3), ("before", 1), ("| between", 2), ("and between", 1)];
        for (message, n) in expected.into_iter().chain([("from the new one", 1), ("meanwhile", 2)])
        {
            assert_eq!(count(&logs.out, message), n, "{message}");
        }
        let mut lines = events.out.lock().unwrap().clone();
        let n = lines.len();
        lines.sort();
        lines.dedup();
        assert_eq!(lines.len(), n, "no event is told twice");
    });
}
