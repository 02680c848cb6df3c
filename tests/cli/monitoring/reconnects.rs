//! Commands with `--follow` while hosts and agents stop, restart and join. Uses real agents with fake engines, in
//! separate namespaces.

use std::collections::BTreeMap;

use jiff::Timestamp;

use crate::access::operators::Host;
use crate::fixtures::RunningCommand;
use crate::harness::{isolated, wait_until};

const EVERYWHERE: &str = "\
services:
  web:
    image: nginx:1.27
    deploy: {mode: global}
";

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

/// Liveness can flap within a second under load. So such a line may recur, but only after the opposite event.
#[track_caller]
fn assert_no_duplicates(events: &str) {
    let mut latest = BTreeMap::new();
    for line in events.lines() {
        let key = match line.split_once(": host `") {
            Some((time_and_reporter, rest)) => (time_and_reporter, rest.split('`').next()),
            None => (line, None),
        };
        assert_ne!(latest.insert(key, line), Some(line), "duplicate event in:\n{events}");
    }
}

#[test]
fn follow_continues_when_hosts_restart_or_join() {
    isolated(|| {
        let (host, two) = (Host::new(), Host::at(7401));
        host.sandbox.write("compose.yaml", EVERYWHERE);
        host.succeeds("cluster init --name one");
        two.join(&host, "--name two");
        host.succeeds("up --no-monitor");

        let logs = RunningCommand::new(&host, "logs -f");
        let events = RunningCommand::new(&host, "events -f");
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
            events.out.count("two: the agent of `two` started") == 2
        });
        for followed in [&logs, &events] {
            for message in ["warning: no response from `two`", "`two` is back"] {
                assert_eq!(followed.err.count(message), 1, "{message}");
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
        wait_until("what came meanwhile", || logs.out.count("meanwhile") == 2);
        events.await_line("the agent of `one` started");
        write(&host, &["last"]);
        logs.await_line("last");

        let expected = [("served", 3), ("before", 1), ("| between", 2), ("and between", 1)];
        for (message, n) in expected.into_iter().chain([("from the new one", 1), ("meanwhile", 2)])
        {
            assert_eq!(logs.out.count(message), n, "{message}");
        }
        assert_no_duplicates(&events.out.text());
    });
}
