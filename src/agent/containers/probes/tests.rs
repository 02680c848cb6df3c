//! Replicas that respond, do not respond, or never stop responding.

use std::collections::BTreeMap;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use super::*;
use crate::testing::start_container;
use muster_docker::fake::{FakeEngine, FakeExec};
use muster_logic::host::health::ProbeId;

/// Sends these bytes on every connection, or nothing if there are none.
async fn server(answer: &'static [u8]) -> u16 {
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                let mut request = [0; 512];
                let _ = stream.read(&mut request).await;
                if answer.is_empty() {
                    let _ = stream.read(&mut request).await;
                }
                let _ = stream.write_all(answer).await;
            });
        }
    });
    port
}

fn probe(ask: ProbeAction, millis: u64) -> Probe {
    let timeout = Duration::from_millis(millis);
    let address = Some(std::net::Ipv4Addr::LOCALHOST);
    Probe { id: ProbeId(1), container: "c".to_owned(), address, ask, timeout }
}

fn get(port: u16, tls: bool) -> ProbeAction {
    let (path, status) = ("/healthz".to_owned(), (200, 299));
    ProbeAction::Http { port, path, tls, status, headers: BTreeMap::new() }
}

async fn run_probe(action: ProbeAction, millis: u64) -> ProbeResult {
    check(&FakeEngine::default(), probe(action, millis)).await
}

fn describe(answer: ProbeResult) -> String {
    match answer {
        ProbeResult::Good => "good".to_owned(),
        ProbeResult::Bad(why) => why,
        ProbeResult::Unknown => "unknown".to_owned(),
    }
}

#[tokio::test]
async fn http_probe_checks_the_status_code() {
    let cases: [(&[u8], &str); 8] = [
        (b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\nHTTP/1.1 200 OK\r\n", "good"),
        (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103\n\nHTTP/1.1 500\r\n", "status 500"),
        (b"HTTP/1.1 200 OK\r\n\r\n", "good"),
        (b"HTTP/1.0 204\r\n", "good"),
        (b"HTTP/1.1 503 Busy\r\n\r\n", "status 503"),
        (b"HTTP/1.1 301 Moved\r\n\r\n", "status 301"),
        (b"SSH-2.0-x\r\n", "the response is not HTTP"),
        (&[b'x'; 4096], "the response is not HTTP"),
    ];
    for (bytes, expected) in cases {
        let port = server(bytes).await;
        let message = format!("GET /healthz on port {port}: {expected}");
        let expected = if expected == "good" { "good" } else { &message };
        assert_eq!(describe(run_probe(get(port, false), 5_000).await), expected);
    }
}

#[tokio::test]
async fn row_31_hanging_probe_times_out() {
    let silent = server(b"").await;
    let why = format!("GET /healthz on port {silent}: no response within 0.2 s");
    assert_eq!(describe(run_probe(get(silent, false), 200).await), why);
    assert_eq!(describe(run_probe(get(silent, true), 200).await), why, "during the TLS handshake");
}

#[tokio::test]
async fn tcp_probe_only_needs_a_connection() {
    let silent = server(b"").await;
    assert_eq!(run_probe(ProbeAction::Tcp { port: silent }, 5_000).await, ProbeResult::Good);
    // This port was free a moment ago.
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    drop(listener);
    let why = format!("port {port}: connection refused");
    assert_eq!(describe(run_probe(ProbeAction::Tcp { port }, 5_000).await), why);
}

#[tokio::test(start_paused = true)]
async fn exec_probe_checks_the_exit_code_and_times_out() {
    let bad = FakeExec { code: 2, output: "no\nreally not\n".to_owned(), ..FakeExec::default() };
    let slow = FakeExec { takes: Duration::from_secs(9), ..FakeExec::default() };
    let (engine, id) = start_container(vec![("bad", bad), ("slow", slow)]).await;
    let run = async |word: &str, container: &str| {
        let probe = probe(ProbeAction::Exec { command: vec![word.to_owned()] }, 1_000);
        describe(check(&engine, Probe { container: container.to_owned(), ..probe }).await)
    };
    assert_eq!(run("good", &id).await, "good");
    assert_eq!(run("bad", &id).await, "`bad` exited with code 2 (really not)");
    assert_eq!(run("slow", &id).await, "`slow`: no response within 1 s");
    assert_eq!(run("good", "gone").await, "unknown");
    engine.with(|host| host.set_up(false));
    assert_eq!(run("good", &id).await, "unknown", "Docker is down, which is not its fault");
}

#[tokio::test(start_paused = true)]
async fn hanging_probes_do_not_delay_others() {
    const N_HANGING: usize = 100;
    let hangs = FakeExec { takes: Duration::MAX, ..FakeExec::default() };
    let (engine, container) = start_container(vec![("hangs", hangs)]).await;
    let run = async |word: &str| {
        let probe = probe(ProbeAction::Exec { command: vec![word.to_owned()] }, 30_000);
        let start = tokio::time::Instant::now();
        let answer = check(&engine, Probe { container: container.clone(), ..probe }).await;
        (describe(answer), start.elapsed())
    };
    let hanging = join_all((0..N_HANGING).map(|_| run("hangs")));
    let (hanging, good) = tokio::join!(hanging, run("good"));
    assert_eq!(good, ("good".to_owned(), Duration::ZERO));
    let late = ("`hangs`: no response within 30 s".to_owned(), Duration::from_secs(30));
    assert_eq!(hanging, vec![late; N_HANGING], "each has its own time from the start");
}

#[tokio::test]
async fn hanging_tls_probes_do_not_delay_others() {
    const N_HANGING: usize = 40;
    let (silent, foreign) = (server(b"").await, server(b"no TLS here\n").await);
    let engine = FakeEngine::default();
    let hanging = (0..N_HANGING).map(|_| check(&engine, probe(get(silent, true), 60_000)));
    let mut hanging: FuturesUnordered<_> = hanging.collect();
    let answer = tokio::select! {
        biased;
        ended = hanging.next() => panic!("one that hangs ended first: {ended:?}"),
        answer = check(&engine, probe(get(foreign, true), 60_000)) => answer,
    };
    let message = format!("GET /healthz on port {foreign}: ");
    assert!(describe(answer).starts_with(&message));
}

#[tokio::test]
async fn container_without_address_is_not_probed_on_the_host() {
    let port = server(b"HTTP/1.1 200 OK\r\n\r\n").await;
    let engine = FakeEngine::default();
    for action in [get(port, false), ProbeAction::Tcp { port }] {
        let answer = check(&engine, Probe { address: None, ..probe(action, 5_000) }).await;
        assert_eq!(describe(answer), "the container has no address");
    }
}
