//! Finds a working path to each member: directly, through NAT, or through another member.
//!
//! This layer sits between QUIC and the UDP socket. QUIC knows a member by an alias address that never changes, so
//! connections survive path changes. Direct packets are sent unchanged. Relayed ones get a short header and stay
//! encrypted for their recipient. Operators, joining hosts and members without a key bypass this layer.
//!
//! Reading order: [`wire`] has the packet formats. [`peer`] chooses the path to one member and [`table`] holds all
//! members; both are pure. [`socket`] moves the packets. [`heartbeat`] reuses the pings for failure detection.

mod heartbeat;
mod peer;
mod socket;
mod table;
pub mod wire;

pub use self::heartbeat::{HeartbeatLease, HeartbeatReply};
pub use self::socket::Paths;
pub(crate) use self::socket::{PACKET_MAX, is_alias};
pub use self::table::{Path, Route};
pub(crate) use self::wire::HEADER_LEN;

#[cfg(test)]
mod tests;
