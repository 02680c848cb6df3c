//! Tests the agent's side with a fake ingress process that rejects certificates.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, Receiver};
use std::thread;

use super::*;
use muster_ingress::control::frame;
use muster_model::{KeyPair, Route, SiteRoute, Sites};

/// Starts a fake process that rejects all certificates. Returns the number of certificates in each order.
fn rejecting_process(folder: &Path) -> Receiver<usize> {
    let socket = UnixListener::bind(folder.join(CONTROL_SOCKET)).unwrap();
    let (orders, received) = mpsc::channel();
    thread::spawn(move || {
        for stream in socket.incoming() {
            let mut stream = stream.unwrap();
            while let Some(order) = order(&mut stream) {
                let answer = match order {
                    ControlCommand::Certify(all) => {
                        orders.send(all.len()).unwrap();
                        let problem = "a certificate is invalid".to_owned();
                        ControlResponse::Partly(vec![problem; all.len()])
                    }
                    ControlCommand::Report => {
                        let program = program().unwrap();
                        let report = Report { program, is_listening: true, ..Report::default() };
                        ControlResponse::Report(report)
                    }
                    _ => ControlResponse::Done,
                };
                stream.write_all(&frame(&answer).unwrap()).unwrap();
            }
        }
    });
    received
}

fn order(stream: &mut UnixStream) -> Option<ControlCommand> {
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut text = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut text).unwrap();
    Some(serde_json::from_slice(&text).unwrap())
}

fn route() -> SiteRoute {
    SiteRoute {
        app: "shop".into(),
        service: "web".into(),
        route: Route::default(),
        replicas: BTreeMap::new(),
        sleeps: false,
        requests_max: None,
        others: BTreeMap::new(),
    }
}

#[test]
fn problem_is_reported_until_resolved() {
    let folder = tempfile::tempdir().unwrap();
    let received = rejecting_process(folder.path());
    let mut process = Process::new(folder.path().to_owned());
    let pair = KeyPair { chain: "none".to_owned(), key: "none".to_owned() };
    let mut wanted = DesiredConfig {
        sites: Some(Sites { routes: vec![route()] }),
        certificates: vec![pair],
        ..DesiredConfig::default()
    };
    for _ in 0..2 {
        assert_eq!(process.apply(&wanted).unwrap(), ["a certificate is invalid"]);
    }
    wanted.certificates.clear();
    assert_eq!(process.apply(&wanted).unwrap(), [""; 0]);
    assert_eq!(received.try_iter().collect::<Vec<_>>(), [1, 0]);
}

#[test]
fn access_logs_are_private() {
    let folder = tempfile::tempdir().unwrap();
    let [old, new] = logs(folder.path());
    File::create(&old).unwrap().set_permissions(Permissions::from_mode(0o644)).unwrap();
    open_log(folder.path()).unwrap();
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!([old, new].map(mode), [0o600; 2]);
}
