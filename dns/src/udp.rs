//! DNS over UDP: one loop per socket. Answers from the zone are sent immediately; forwarded queries wait in separate
//! tasks, whose number is limited.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::{Message, ResponseCode};
use rustix::net::sockopt;
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::shared::{Shared, Step, increment};
use crate::wire::{self, Incoming, QUERY_SIZE_MAX, Reply};

/// Pause after a socket error, which might otherwise repeat in a tight loop.
const ERROR_DELAY: Duration = Duration::from_millis(100);

/// Size of the receive buffer. The kernel doubles it and counts its own overhead, which leaves about 2700 queries, or
/// 30 ms of work. The default of about 250 overflows during a flood if the CPU is busy, and a client repeats a lost
/// query only after 5 s.
const RECV_BUFFER_SIZE: usize = 1024 * 1024;

enum Event {
    Packet(usize, SocketAddr),
    Failed(std::io::Error),
    Forwarded,
    Stop,
}

pub(crate) fn grow_recv_buffer(socket: &UdpSocket) {
    // Exceeds the system-wide limit, which requires root.
    #[cfg(target_os = "linux")]
    if sockopt::set_socket_recv_buffer_size_force(socket, RECV_BUFFER_SIZE).is_ok() {
        return;
    }
    // Otherwise, the system-wide limit applies.
    let _ = sockopt::set_socket_recv_buffer_size(socket, RECV_BUFFER_SIZE);
}

/// Answers queries on `socket` until told to stop, then waits for pending forwards.
pub(crate) async fn serve(
    socket: Arc<UdpSocket>,
    shared: Arc<Shared>,
    mut stopped: watch::Receiver<bool>,
) {
    let mut forwards = JoinSet::new();
    // One byte more than the maximum, to detect queries that are too long.
    let mut buffer = vec![0; QUERY_SIZE_MAX + 1];
    loop {
        let event = tokio::select! {
            biased;
            _ = stopped.wait_for(|stopped| *stopped) => Event::Stop,
            Some(_) = forwards.join_next() => Event::Forwarded, // Cancel-safe: see `join_next`.
            // Cancel-safe: see `recv_from`.
            packet = socket.recv_from(&mut buffer) => match packet {
                Ok((length, from)) => Event::Packet(length, from),
                Err(error) => Event::Failed(error),
            },
        };
        match event {
            Event::Packet(length, from) => {
                if let Some(message) =
                    handle_packet(&buffer[..length], from, &socket, &shared, &mut forwards)
                {
                    send(&socket, &shared, message, from).await;
                }
            }
            Event::Failed(error) => {
                tracing::warn!(%error, "failed to receive");
                tokio::time::sleep(ERROR_DELAY).await;
            }
            Event::Forwarded => {}
            Event::Stop => break,
        }
    }
    while forwards.join_next().await.is_some() {}
}

/// A message and the maximum size of its encoding.
type SizedMessage = (Message, u16);

/// Processes a packet: returns an immediate response, starts a forward, or drops it.
fn handle_packet(
    packet: &[u8],
    from: SocketAddr,
    socket: &Arc<UdpSocket>,
    shared: &Arc<Shared>,
    forwards: &mut JoinSet<()>,
) -> Option<SizedMessage> {
    let source = from.ip().to_canonical();
    let is_allowed = shared.allows(source);
    if from.port() == 0 || !shared.within_rate(source, is_allowed) {
        return None;
    }
    let incoming = match packet.len() > QUERY_SIZE_MAX {
        true => Incoming::Ignore,
        false => wire::read(packet),
    };
    let request = match incoming {
        Incoming::Query(request) => request,
        Incoming::Reply(message) if is_allowed => {
            increment(&shared.counters.malformed);
            return Some((*message, wire::UDP_MAX));
        }
        Incoming::Reply(_) | Incoming::Ignore => {
            increment(&shared.counters.malformed);
            return None;
        }
    };
    let max = request.udp_max();
    if !is_allowed {
        increment(&shared.counters.refused);
        return Some((request.reply(Reply::Code(ResponseCode::Refused), false), max));
    }
    match shared.step(&request, source) {
        Step::Reply(reply) => Some((request.reply(reply, shared.can_forward(source)), max)),
        Step::Forward(permit) => {
            let (socket, shared) = (socket.clone(), shared.clone());
            forwards.spawn(async move {
                let reply = shared.forward(&request, source).await;
                send(&socket, &shared, (request.reply(reply, true), max), from).await;
                drop(permit);
            });
            None
        }
        Step::Wait(permit) => {
            let (socket, shared) = (socket.clone(), shared.clone());
            forwards.spawn(async move {
                let reply = shared.reply_when_known(&request, source).await;
                let message = request.reply(reply, shared.can_forward(source));
                send(&socket, &shared, (message, max), from).await;
                drop(permit);
            });
            None
        }
    }
}

async fn send(socket: &UdpSocket, shared: &Shared, (message, max): SizedMessage, to: SocketAddr) {
    let id = message.metadata.id;
    let Some(encoded) = wire::encode(message, max) else {
        tracing::warn!(%to, id, "failed to encode a response");
        return;
    };
    if encoded.truncated {
        increment(&shared.counters.truncated);
    }
    // If the client is still there, it repeats its query.
    if let Err(error) = socket.send_to(&encoded.bytes, to).await {
        tracing::debug!(%to, %error, "failed to send a response");
    }
}
