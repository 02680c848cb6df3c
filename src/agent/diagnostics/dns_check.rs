//! Tests this host's DNS resolver over the network, like a container would use it.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use muster_dns::hickory_proto::op::{Message, Query, ResponseCode};
use muster_dns::hickory_proto::rr::{Name, RecordType};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use super::peers::micros;
use crate::dns::records::{PORT, VERSION_NAME};
use muster_api::{NameReport, ResolverReport};

/// An external name that always exists and rarely changes.
const EXTERNAL_NAME: &str = "a.root-servers.net";
/// Timeout. A resolver reports failed forwards after a few seconds.
const QUERY_TIMEOUT: Duration = Duration::from_secs(6);

type SocketResult = std::io::Result<std::net::UdpSocket>;

/// Tests the resolver at `address`, which belongs to this host.
pub(crate) async fn report(address: Ipv4Addr) -> ResolverReport {
    let (cluster, outside) = tokio::join!(
        look_up(address, PORT, VERSION_NAME, RecordType::TXT),
        look_up(address, PORT, EXTERNAL_NAME, RecordType::A)
    );
    ResolverReport { address, cluster, outside }
}

/// Resolves a cluster name using a socket opened in a container's network namespace.
pub(crate) async fn resolve_with(socket: SocketResult, resolver: Ipv4Addr) -> NameReport {
    look_up_with(socket, (resolver, PORT), VERSION_NAME, RecordType::TXT).await
}

async fn look_up(resolver: Ipv4Addr, port: u16, name: &str, kind: RecordType) -> NameReport {
    // Use a source address from the pool, as others are refused.
    look_up_with(std::net::UdpSocket::bind((resolver, 0)), (resolver, port), name, kind).await
}

async fn look_up_with(
    socket: SocketResult,
    to: (Ipv4Addr, u16),
    name: &str,
    kind: RecordType,
) -> NameReport {
    let start = Instant::now();
    let answer = timeout(QUERY_TIMEOUT, send_query(socket, to, name, kind)).await;
    let silence = || Err(format!("no response within {} s", QUERY_TIMEOUT.as_secs()));
    let error = answer.unwrap_or_else(|_| silence()).err();
    let took_us = error.is_none().then(|| micros(start.elapsed()));
    NameReport { name: name.to_owned(), took_us, error }
}

async fn send_query(
    socket: SocketResult,
    to: (Ipv4Addr, u16),
    name: &str,
    kind: RecordType,
) -> Result<(), String> {
    let to_message = |error: &dyn std::error::Error| error.to_string();
    let mut query = Message::query();
    query.metadata.recursion_desired = true;
    let name = Name::from_ascii(name).map_err(|error| to_message(&error))?;
    query.add_query(Query::query(name, kind));
    let bytes = query.to_vec().map_err(|error| to_message(&error))?;
    let socket = socket.and_then(|socket| {
        socket.set_nonblocking(true)?;
        UdpSocket::from_std(socket)
    });
    let socket = socket.map_err(|error| format!("cannot send queries: {error}"))?;
    socket.connect(to).await.map_err(|error| to_message(&error))?;
    socket.send(&bytes).await.map_err(|error| to_message(&error))?;
    let mut buffer = [0; 4096];
    loop {
        let length = socket.recv(&mut buffer).await.map_err(|error| match error.kind() {
            std::io::ErrorKind::ConnectionRefused => "nothing is listening there".to_owned(),
            _ => to_message(&error),
        })?;
        if let Ok(answer) = Message::from_vec(&buffer[..length])
            && answer.metadata.id == query.metadata.id
        {
            return check_response(&answer);
        }
    }
}

fn check_response(answer: &Message) -> Result<(), String> {
    match answer.metadata.response_code {
        ResponseCode::NoError if answer.answers.is_empty() => Err("an empty response".to_owned()),
        ResponseCode::NoError => Ok(()),
        code => Err(format!("response code `{code}`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a resolver on loopback that responds with `code`.
    async fn check(code: ResponseCode, expected: Option<&str>) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        let serve = async {
            let mut buffer = [0; 512];
            let (length, from) = socket.recv_from(&mut buffer).await.unwrap();
            let query = Message::from_vec(&buffer[..length]).unwrap();
            let mut answer = Message::response(query.metadata.id, query.metadata.op_code);
            answer.metadata.response_code = code;
            // A response from another source arrives first.
            let mut other = answer.clone();
            other.metadata.id = query.metadata.id.wrapping_add(1);
            other.metadata.response_code = ResponseCode::NXDomain;
            for message in [other, answer] {
                socket.send_to(&message.to_vec().unwrap(), from).await.unwrap();
            }
        };
        let lookup = look_up(Ipv4Addr::LOCALHOST, port, EXTERNAL_NAME, RecordType::A);
        let (report, ()) = tokio::join!(lookup, serve);
        assert_eq!(report.error.as_deref(), expected);
    }

    #[tokio::test]
    async fn bad_response_reports_its_code() {
        check(ResponseCode::ServFail, Some("response code `Server Failure`")).await;
        check(ResponseCode::NoError, Some("an empty response")).await;
    }

    #[tokio::test]
    async fn closed_port_is_reported() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        drop(socket);
        let report = look_up(Ipv4Addr::LOCALHOST, port, EXTERNAL_NAME, RecordType::A).await;
        assert_eq!(report.error.as_deref(), Some("nothing is listening there"));
    }
}
