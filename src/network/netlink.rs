//! Netlink in two forms: rtnetlink for links, addresses and routes, and a plain blocking socket for code that runs
//! without an async runtime or needs protocols without a typed crate.

use std::future::Future;
use std::io;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt};
use rtnetlink::Handle;
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::address::AddressMessage;
use rtnetlink::packet_route::route::RouteMessage;
use rtnetlink::sys::{Socket, SocketAddr};

use super::NetworkError;

/// Timeout. The kernel replies immediately; a second allows for an overloaded machine.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of attempts to read a list that keeps changing.
const DUMP_ATTEMPTS: usize = 20;
/// The kernel sends at most 32 KiB at once.
const BUFFER_SIZE: usize = 64 * 1024;
/// Length of a message header.
const HEADER_LEN: usize = 16;
/// Message types of all protocols.
const ERROR: u16 = 2;
const DONE: u16 = 3;
/// Request flags.
pub(super) const REQUEST: u16 = 0x1;
pub(super) const ACKNOWLEDGE: u16 = 0x4;
pub(super) const DUMP: u16 = 0x300;

/// Runs `work` with a connection of its own, which is closed afterwards, so that no task remains.
pub(super) async fn with_handle<T, W>(work: impl FnOnce(Handle) -> W) -> Result<T, NetworkError>
where
    W: Future<Output = Result<T, NetworkError>>,
{
    let failed = |cause| NetworkError::Kernel { action: "open a netlink socket".to_owned(), cause };
    let (connection, handle, _unsolicited) = rtnetlink::new_connection().map_err(failed)?;
    tokio::select! {
        result = work(handle) => result,
        _ = connection => Err(failed(io::ErrorKind::ConnectionAborted.into())),
        () = tokio::time::sleep(REPLY_TIMEOUT) => Err(failed(io::ErrorKind::TimedOut.into())),
    }
}

/// Reads a list. Starts over if it changes meanwhile, as it does while containers start.
pub(super) async fn dump<T, S>(request: impl Fn() -> S) -> Result<Vec<T>, rtnetlink::Error>
where
    S: Stream<Item = Result<T, rtnetlink::Error>>,
{
    for _ in 1..DUMP_ATTEMPTS {
        match request().try_collect().await {
            Err(rtnetlink::Error::IncompleteDump) => {}
            result => return result,
        }
    }
    request().try_collect().await
}

pub(super) async fn list_addresses(handle: &Handle) -> Result<Vec<AddressMessage>, NetworkError> {
    dump(|| handle.address().dump().execute()).await.map_err(failed("list the addresses"))
}

/// Returns the routes of all tables.
pub(super) async fn list_routes(
    handle: &Handle,
    family: AddressFamily,
) -> Result<Vec<RouteMessage>, NetworkError> {
    let request = || handle.route().dump().match_family(family).execute();
    dump(request).await.map_err(failed("list the routes"))
}

pub(super) async fn set_mtu(device: &str, mtu: u32) -> Result<(), NetworkError> {
    let message = rtnetlink::LinkUnspec::new_with_name(device).mtu(mtu).build();
    with_handle(|handle| async move {
        handle
            .link()
            .set(message)
            .execute()
            .await
            .map_err(failed(format!("set the MTU of `{device}`")))
    })
    .await
}

/// Adds the attempted operation to an error.
pub(super) fn failed(action: impl Into<String>) -> impl FnOnce(rtnetlink::Error) -> NetworkError {
    let action = action.into();
    move |error| {
        let cause = match error {
            rtnetlink::Error::NetlinkError(message) => message.to_io(),
            other => io::Error::other(other),
        };
        NetworkError::Kernel { action, cause }
    }
}

/// A blocking netlink socket for one request at a time.
pub(super) struct BlockingSocket(Socket);

impl BlockingSocket {
    /// Opens a socket for a protocol such as `NETLINK_ROUTE`.
    pub(super) fn new(protocol: i32) -> io::Result<Self> {
        let socket = Socket::new(protocol)?;
        socket.bind_auto()?;
        socket.connect(&SocketAddr::new(0, 0))?;
        Ok(Self(socket))
    }

    /// Sends a request and passes each message of the response, without its header, to `take`.
    pub(super) fn request(
        &self,
        kind: u16,
        flags: u16,
        body: &[u8],
        mut take: impl FnMut(&[u8]),
    ) -> io::Result<()> {
        let length = u32::try_from(HEADER_LEN + body.len()).map_err(io::Error::other)?;
        let mut message = Vec::with_capacity(HEADER_LEN + body.len());
        message.extend(length.to_ne_bytes());
        message.extend(kind.to_ne_bytes());
        message.extend((REQUEST | flags).to_ne_bytes());
        message.extend([0; 8]);
        message.extend(body);
        self.0.send(&message, 0)?;
        let mut buffer = vec![0; BUFFER_SIZE];
        loop {
            let length = self.0.recv(&mut buffer, 0)?;
            let mut rest = &buffer[..length];
            while let Some((kind, body, after)) = split(rest) {
                match kind {
                    DONE => return Ok(()),
                    ERROR => return acknowledgement(body),
                    _ => take(body),
                }
                rest = after;
            }
        }
    }
}

/// Returns type and body of the first message, and the remaining bytes.
fn split(bytes: &[u8]) -> Option<(u16, &[u8], &[u8])> {
    let length = u32::from_ne_bytes(bytes.get(..4)?.try_into().ok()?) as usize;
    let kind = u16::from_ne_bytes(bytes.get(4..6)?.try_into().ok()?);
    let body = bytes.get(HEADER_LEN..length)?;
    Some((kind, body, bytes.get(length.next_multiple_of(4)..).unwrap_or_default()))
}

/// An error message with code 0 is an acknowledgement.
fn acknowledgement(body: &[u8]) -> io::Result<()> {
    let code = body.get(..4).and_then(|code| code.try_into().ok()).map_or(0, i32::from_ne_bytes);
    if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(code.saturating_neg())) }
}

/// Parses the attributes in `bytes`: type without flags, value, and the whole attribute as received.
pub(super) fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8], &[u8])> {
    /// Flags for nesting and byte order in the type field.
    const FLAGS: u16 = 0xc000;
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_ne_bytes(bytes.get(..2)?.try_into().ok()?));
        let kind = u16::from_ne_bytes(bytes.get(2..4)?.try_into().ok()?) & !FLAGS;
        let value = bytes.get(4..length)?;
        let padded = length.next_multiple_of(4).min(bytes.len());
        let (whole, rest) = bytes.split_at(padded);
        bytes = rest;
        Some((kind, value, whole))
    })
}

/// Returns the value of the first attribute of type `wanted`.
pub(super) fn find_attribute(bytes: &[u8], wanted: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(kind, ..)| *kind == wanted).map(|(_, value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_parsed_with_any_padding() {
        let mut bytes = Vec::new();
        bytes.extend(5u16.to_ne_bytes());
        bytes.extend((1u16 | 0x8000).to_ne_bytes());
        bytes.extend([7, 0, 0, 0]);
        bytes.extend(6u16.to_ne_bytes());
        bytes.extend(2u16.to_ne_bytes());
        bytes.extend([8, 9]);
        let found: Vec<_> = attributes(&bytes).map(|(kind, value, _)| (kind, value)).collect();
        assert_eq!(found, [(1, [7].as_slice()), (2, [8, 9].as_slice())]);
    }

    #[test]
    fn parsing_stops_at_malformed_bytes() {
        for bytes in [&[1, 0][..], &[0, 0, 1, 0], &[200, 0, 1, 0, 5]] {
            assert_eq!(attributes(bytes).count(), 0, "{bytes:?}");
        }
        assert!(split(&[8; 8]).is_none());
    }
}
