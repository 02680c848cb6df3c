//! Error codes for closing streams and connections, and the maximum size of a message.

use quinn::VarInt;

/// Maximum size of a message, request or response in bytes.
pub const MESSAGE_MAX: usize = 16 * 1024 * 1024;

/// Stream code: the sender aborted.
pub(super) const ABORTED: VarInt = VarInt::from_u32(1);

/// Connection code: the agent is stopping.
pub(super) const STOPPING: VarInt = VarInt::from_u32(1);
/// Connection code: duplicate connection between the two hosts.
pub(super) const DUPLICATE: VarInt = VarInt::from_u32(2);
/// Connection code: the peer has no certificate of a member.
pub(super) const NOT_A_MEMBER: VarInt = VarInt::from_u32(3);
/// Connection code: too many hosts are joining at the same time.
pub(super) const BUSY: VarInt = VarInt::from_u32(5);
/// Connection code: the peer was removed from the cluster.
pub(super) const REFUSED: VarInt = VarInt::from_u32(4);
/// Connection code: the peer has stopped responding.
pub(super) const UNRESPONSIVE: VarInt = VarInt::from_u32(6);

/// Returns true if one side rejected the other, so retrying is useless.
pub(super) fn is_rejection(error: &quinn::ConnectionError) -> bool {
    // TLS alerts are the codes 0x100 to 0x1ff (RFC 9001, 4.8).
    let alert = |code: quinn::TransportErrorCode| (0x100..0x200).contains(&u64::from(code));
    match error {
        quinn::ConnectionError::TransportError(error) => alert(error.code),
        quinn::ConnectionError::ConnectionClosed(close) => alert(close.error_code),
        quinn::ConnectionError::ApplicationClosed(close) => {
            [NOT_A_MEMBER, REFUSED].contains(&close.error_code)
        }
        quinn::ConnectionError::VersionMismatch => true,
        quinn::ConnectionError::Reset
        | quinn::ConnectionError::TimedOut
        | quinn::ConnectionError::LocallyClosed
        | quinn::ConnectionError::CidsExhausted => false,
    }
}

/// Returns true if the peer closed the connection because this host was removed from the cluster. The peer's
/// certificate was verified during the handshake, so only a member can claim this.
pub(super) fn is_removal(reason: &quinn::ConnectionError) -> bool {
    // The TLS alert `certificate_revoked` (RFC 8446, 6.2), as QUIC carries it (RFC 9001, 4.8).
    const REVOKED: u64 = 0x100 + 44;
    match reason {
        quinn::ConnectionError::ApplicationClosed(close) => close.error_code == REFUSED,
        quinn::ConnectionError::ConnectionClosed(close) => u64::from(close.error_code) == REVOKED,
        quinn::ConnectionError::TransportError(_)
        | quinn::ConnectionError::VersionMismatch
        | quinn::ConnectionError::Reset
        | quinn::ConnectionError::TimedOut
        | quinn::ConnectionError::LocallyClosed
        | quinn::ConnectionError::CidsExhausted => false,
    }
}
