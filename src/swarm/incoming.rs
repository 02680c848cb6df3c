//! Incoming messages, requests and streams, as passed to the agent.

use std::net::SocketAddr;

use bytes::Bytes;
use tokio::sync::oneshot;

use super::join::{JoinHello, JoinRefused};
use super::stream::{CallStream, RecvStream, SendStream};
use super::tokens::Invitation;
use super::tunnel::Tunnel;
use muster_model::{HostId, Role};

/// An incoming message, request, stream or connection.
#[derive(Debug)]
pub enum Incoming {
    /// A message, received by datagram or stream.
    Message {
        /// Authenticated id of the sender.
        from: HostId,
        /// Address of the sender.
        address: SocketAddr,
        /// The message.
        bytes: Bytes,
    },
    /// A request with a single response. Dropping `reply` rejects it. `reply` is closed when the requester is gone.
    Request {
        /// Authenticated id of the sender.
        from: HostId,
        /// The request.
        bytes: Bytes,
        /// Channel for the response of at most [`MESSAGE_MAX`](super::MESSAGE_MAX) bytes.
        reply: oneshot::Sender<Bytes>,
    },
    /// A long-lived stream.
    Stream {
        /// Authenticated id of the sender.
        from: HostId,
        /// Describes the purpose of the stream.
        header: Bytes,
        /// Sending half; end it with `shutdown`.
        send: SendStream,
        /// Receiving half.
        receive: RecvStream,
    },
    /// A member closed the connection because this host was removed from the cluster.
    Removed {
        /// The member that closed it.
        by: HostId,
    },
    /// A member opened a tunnel.
    Tunnel(Tunnel),
    /// An operator opened an API connection.
    Call {
        /// The operator.
        caller: Caller,
        /// The stream, which carries HTTP.
        stream: CallStream,
    },
    /// Somebody with a valid operator token requests credentials.
    Enrol {
        /// Id of the key that it proved to hold.
        id: HostId,
        /// Address of the requester.
        address: SocketAddr,
        /// The invitation behind the token.
        invitation: Invitation,
        /// As for [`Incoming::Join`].
        reply: oneshot::Sender<Result<Bytes, JoinRefused>>,
    },
    /// A host with a valid token requests to join.
    Join {
        /// Address on which it will listen: the advertised one, or the address it connected from with its port.
        address: SocketAddr,
        /// What the host reports about itself.
        hello: JoinHello,
        /// Channel for the agent's data for the new host, or the reason to reject it. The token of a rejected host
        /// stays valid.
        reply: oneshot::Sender<Result<Bytes, JoinRefused>>,
    },
}

/// An authenticated operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Caller {
    /// Id of the key.
    pub id: HostId,
    /// The Ed25519 key.
    pub public_key: [u8; 32],
    /// Name from the invitation.
    pub name: String,
    /// The operator's role.
    pub role: Role,
    /// Address of the operator.
    pub address: SocketAddr,
}
