//! Connections to a replica that has just exited.

use std::io::ErrorKind;
use std::net::TcpListener;
use std::thread;

use crate::lab::{A2, Agent, B1, Lab, PORT, SERVICE, intent_a, intent_b, serve, wait_until};

/// Nothing listens here but what a test starts.
const OTHER_PORT: u16 = 81;
/// The chance that all clients pick the same one of two endpoints is 1 in 32,768.
const CLIENTS: usize = 16;

/// The agents of both hosts. Only host A has clients.
fn agents(lab: &Lab) -> (Agent, Agent) {
    let agents = (lab.agent("a"), lab.agent("b"));
    agents.1.apply(&intent_b());
    agents
}

/// Puts endpoints behind the service and waits until the last one answers.
fn set_endpoints(lab: &Lab, agent: &Agent, endpoints: &[(&str, &str)]) {
    let mut intent = intent_a();
    serve(&mut intent, &endpoints.iter().map(|(_, address)| *address).collect::<Vec<_>>());
    agent.apply(&intent);
    wait_until("the last endpoint answers", || {
        let answer = lab.query("a", SERVICE, PORT);
        answer.is_ok_and(|(who, _)| endpoints.last().is_some_and(|(last, _)| *last == who))
    });
}

#[test]
fn refused_connection_fails_over_once_the_endpoint_is_removed() {
    let lab = Lab::new();
    let (agent, _other) = agents(&lab);
    let _there = lab.in_namespace("a2", || TcpListener::bind(("0.0.0.0", OTHER_PORT)).unwrap());
    // A container as the client, then the host itself.
    for from in ["a1", "a"] {
        set_endpoints(&lab, &agent, &[("a2", A2), ("b1", B1)]);
        thread::scope(|scope| {
            let connect = || lab.connect_from(from, 0, SERVICE, OTHER_PORT).map(drop);
            let clients: Vec<_> = (0..CLIENTS).map(|_| scope.spawn(connect)).collect();
            wait_until("somebody was refused", || {
                lab.exec("a", "nft list set ip muster refused_once").contains("elements")
            });
            set_endpoints(&lab, &agent, &[("a2", A2)]);
            for client in clients {
                client.join().unwrap().unwrap();
            }
        });
    }
}

#[test]
fn refusal_reaches_the_client() {
    let lab = Lab::new();
    let (agent, _other) = agents(&lab);
    set_endpoints(&lab, &agent, &[("b1", B1)]);
    lab.check_refused("a1", SERVICE, OTHER_PORT);
    // Both endpoints refuse, so the client gets the refusal on its second attempt.
    set_endpoints(&lab, &agent, &[("a2", A2), ("b1", B1)]);
    for from in ["a1", "a"] {
        let error = lab.connect_from(from, 0, SERVICE, OTHER_PORT).expect_err("nobody listens");
        assert_eq!(error.kind(), ErrorKind::ConnectionRefused, "{from}");
    }
}
