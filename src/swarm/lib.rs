//! Communication between hosts: identities, joining, QUIC transport, and the store on disk. Makes no decisions about
//! apps: it transports and stores bytes that the agent interprets.
//!
//! The only crate that uses quinn, rustls, rcgen and x509-parser. Reading order:
//!
//! 1. [`identity`]: the key and certificate of this host, and the cluster's CA; [`clock`] checks dates.
//! 2. [`token`]: the text that lets one host or operator join. [`tokens`]: the issuer's list of them.
//! 3. [`store`]: state that survives a restart. [`store::state_key`] finds the key for its [`store::encryption`].
//!    [`audit`]: who changed what on this host.
//! 4. [`tls`]: authentication and authorization. [`transport::endpoint`]: QUIC limits, with [`transport::congestion`]
//!    control. [`paths`]: NAT traversal and relays. [`transport::dial`]: opens connections over those paths.
//! 5. [`transport`]: messages, requests and streams to a host by id. [`transport::peer`] dials,
//!    [`transport::connection`] reads; [`incoming`] is passed to the agent, and [`codes`] are the reasons for closing.
//! 6. [`mod@join`]: both sides of joining, for hosts and operators.
//! 7. [`transport::operator_connections`]: connections from operators. [`remote`]: the operator's side.
//! 8. [`tunnel`]: container packets between members. [`tunnels`] opens them.
//! 9. [`removal_notice`]: notifies hosts that were removed.

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "only agents use some parts"))]

mod clock;
mod identity;
mod removal_notice;
mod subject;
mod token;

mod audit;
pub mod store;
mod tokens;

mod paths;
mod tls;

mod codes;
mod incoming;
mod stream;
mod transport;
mod tunnel;
mod tunnels;

mod tcp_liveness;

mod join;

mod random;
mod remote;

mod deprecated;

#[cfg(test)]
mod testing;

pub use self::removal_notice::ask_removed;
pub use self::store::encryption::{Encryption, StateKey};
pub use self::store::state_key::{StateKeyError, state_encryption};
pub use self::transport::peer::{QUEUE_BYTES_MAX, QUEUE_MAX};
pub use audit::{Actor, Audit, Entry, Mutation, VerifiedLog};
pub use clock::WallClock;
pub use codes::MESSAGE_MAX;
pub use deprecated::*;
pub use identity::{
    Credentials, DeployToken, Grant, Identity, IdentityError, SavedKeys, Succession,
};
pub use incoming::{Caller, Incoming};
pub use join::{Enrolled, JoinError, JoinHello, JoinParams, JoinRefused, Joined, enrol, join};
#[doc(hidden)]
#[deprecated = "moved"]
pub use muster_os::write_private;
pub use paths::{HeartbeatLease, HeartbeatReply, Path, Paths, Route, wire};
pub use remote::{Remote, RemoteError, reachable_members};
pub use store::{Durability, Saved, Store, StoreError};
pub use stream::{CallStream, RecvStream, SendStream};
pub use tcp_liveness::tcp_probe;
pub use token::{Secret, Token, TokenError};
pub use tokens::{
    DASHBOARD_ID, Dependencies, Invitation, IssuedToken, Purpose, RedeemError, TokenLimits, Tokens,
};
pub use transport::{Transport, TransportError, TransportStart};
pub use tunnel::{Cipher, Sent, SessionKey, Tunnel, TunnelKeys};
