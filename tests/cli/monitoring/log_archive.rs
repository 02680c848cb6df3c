//! Output of removed containers, searches and `muster cluster log-sink`, with a real agent and a fake engine.

use std::fs;
use std::net::UdpSocket;

use jiff::Timestamp;

use super::receivers::Receiver;
use crate::access::operators::Host;
use crate::harness::{check, isolated, wait_until};

/// Deploys or updates a single-container app.
fn deploy(host: &Host, version: u32) {
    let file =
        format!("services:\n  web:\n    image: nginx:1.27\n    environment: [V={version}]\n");
    host.write("compose.yaml", &format!("{file}    deploy: {{update_config: {{monitor: 1ms}}}}\n"));
    host.succeeds("up");
}

/// Appends a line to the container's log.
fn write(host: &Host, line: &str) {
    host.engine.with(|engine| {
        let id = engine.containers().unwrap().remove(0).id;
        engine.write(&id, Timestamp::now(), line);
    });
}

#[test]
fn output_outlives_its_container_and_can_be_searched() {
    isolated(|| {
        let host = Host::initialized();
        let logs = |options: &str| host.run(&format!("logs --no-log-prefix {options}"));
        deploy(&host, 1);
        check(&logs("--previous"), 0, "", "no saved logs found for app `shop`\n");
        write(&host, "Error 1");
        deploy(&host, 2);
        write(&host, "error 2");
        check(&logs(""), 0, "served\nerror 2\n", "");
        check(&logs("--previous"), 0, "served\nError 1\n", "");
        check(&logs("--previous --tail 1"), 0, "Error 1\n", "");
        check(&logs("--grep (?i)^error"), 0, "Error 1\nerror 2\n", "");
        check(&logs("--grep ^E --since 1h --until 2100-01-01T00:00:00Z"), 0, "Error 1\n", "");
        check(&logs("--since 2100-01-01T00:00:00Z"), 0, "", "");
        logs("--grep (").assert_exit(2, "invalid pattern `(`");
        host.succeeds("down --volumes");
        host.stop();
        host.start();
        check(&logs("--previous --grep rror web"), 0, "Error 1\nerror 2\n", "");
    });
}

#[test]
fn every_line_reaches_each_sink_once_despite_outages() {
    isolated(|| {
        let host = Host::initialized();
        deploy(&host, 1);
        let (loki, syslog) = (Receiver::http(), Receiver::syslog());
        let file = host.sandbox.project().join("all.jsonl");
        let to_file = format!("cluster log-sink add disk file://{}", file.display());
        host.succeeds(&to_file);
        host.succeeds(&format!("cluster log-sink add loki loki+http://127.0.0.1:{}", loki.port));
        host.succeeds(&format!("cluster log-sink add nas syslog+tcp://127.0.0.1:{}", syslog.port));
        host.succeeds(&format!(
            "cluster log-sink add other file://{}2 --app other",
            file.display()
        ));
        let in_file = || fs::read_to_string(&file).unwrap();
        let counts =
            |line: &str| [loki.count(line), syslog.count(line), in_file().matches(line).count()];
        write(&host, "line 1");
        wait_until("the first line", || counts("line 1") == [1; 3]);
        assert!(loki.messages()[1].starts_with("POST /loki/api/v1/push "));
        assert_eq!(syslog.count(" one shop-web 1 - - line 1"), 1);

        // Loki is down while the container is replaced and the agent restarts.
        loki.refuse(Some(503));
        write(&host, "line 2");
        wait_until("the warning", || {
            host.run("cluster log-sink ls").stderr.contains("`one` cannot send to `loki`")
        });
        deploy(&host, 2);
        wait_until("the second line", || counts("line 2") == [0, 1, 1]);
        host.stop();
        write(&host, "line 3");
        loki.refuse(None);
        host.start();
        wait_until("the third line", || counts("line 3") == [1; 3]);
        assert_eq!([counts("line 1"), counts("line 2")], [[1; 3]; 2]);
        assert_eq!(fs::read_to_string(format!("{}2", file.display())).unwrap().lines().count(), 1);

        let laptop = host.invite("anna");
        laptop.refuses(&format!("--context lab {to_file}"), "can only be chosen on a host");
        laptop.succeeds("--context lab cluster log-sink rm disk");
        check(&host.run("cluster log-sink ls -q"), 0, "loki\nnas\nother\n", "");
    });
}

#[test]
fn sink_is_only_added_if_a_test_line_arrives() {
    isolated(|| {
        let host = Host::initialized();
        for url in ["syslog+tcp://127.0.0.1:1", "syslog+udp://127.0.0.1:1", "file:///nowhere/all"] {
            host.refuses(&format!("cluster log-sink add one {url}"), "cannot send a test line");
        }
        assert_eq!(host.run("cluster log-sink ls -q").stdout, "");
        let server = UdpSocket::bind("127.0.0.1:0").unwrap();
        host.succeeds(&format!(
            "cluster log-sink add one syslog+udp://{}",
            server.local_addr().unwrap()
        ));
        server.set_nonblocking(true).unwrap();
        let mut message = [0; 512];
        let length = server.recv(&mut message).unwrap();
        assert!(message[..length].starts_with(b"<30>1 "));
    });
}
