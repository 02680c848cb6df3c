//! gRPC calls over HTTP/2 streams, independent of the service.

use std::future::poll_fn;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use h2::client::{ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use hyper::HeaderMap;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use prost::Message;

/// Maximum size of a received message in bytes. BuildKit splits its progress at 1 MiB.
const MESSAGE_MAX: usize = 16 * 1024 * 1024;
/// Size of the header of each message: a compression flag and the length.
const HEADER_LEN: usize = 5;

/// Status codes of gRPC.
pub(super) const NOT_FOUND: u32 = 5;
pub(super) const UNIMPLEMENTED: u32 = 12;
pub(super) const INTERNAL: u32 = 13;
pub(super) const UNAVAILABLE: u32 = 14;

/// Why a call failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub(super) struct Status {
    pub(super) code: u32,
    pub(super) message: String,
}

impl Status {
    pub(super) fn new(code: u32, message: impl Into<String>) -> Self {
        Self { code, message: message.into() }
    }

    /// Parses the gRPC status of a call from its trailers.
    fn from_trailers(headers: &HeaderMap) -> Result<(), Self> {
        let text = |name| headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()));
        let code = text("grpc-status").and_then(|code| code.parse().ok()).unwrap_or(INTERNAL);
        if code == 0 {
            return Ok(());
        }
        let message = text("grpc-message").map(|message| unescape(&message)).unwrap_or_default();
        Err(Self { code, message })
    }

    pub(super) fn trailers(result: &Result<(), Self>) -> HeaderMap {
        let (code, message) = match result {
            Ok(()) => (0, ""),
            Err(status) => (status.code, status.message.as_str()),
        };
        let mut headers = HeaderMap::new();
        headers.insert("grpc-status", code.into());
        if let Ok(message) = escape(message).parse() {
            headers.insert("grpc-message", message);
        }
        headers
    }
}

impl From<h2::Error> for Status {
    fn from(error: h2::Error) -> Self {
        Self::new(UNAVAILABLE, format!("the connection broke: {error}"))
    }
}

/// Percent-encodes a message for a header.
fn escape(text: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn unescape(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Messages received in a call.
pub(super) struct Inbox {
    stream: RecvStream,
    buffer: BytesMut,
}

impl Inbox {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self { stream, buffer: BytesMut::new() }
    }

    /// Returns the next message without decoding it, or `None` at the end.
    pub(super) async fn next_bytes(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(mut head) = self.buffer.get(..HEADER_LEN) {
                let (is_compressed, length) = (head.get_u8() != 0, head.get_u32() as usize);
                if is_compressed || length > MESSAGE_MAX {
                    return Err(Status::new(INTERNAL, "invalid message"));
                }
                if self.buffer.len() >= HEADER_LEN + length {
                    self.buffer.advance(HEADER_LEN);
                    return Ok(Some(self.buffer.split_to(length).freeze()));
                }
            }
            match self.stream.data().await {
                Some(piece) => {
                    let piece = piece?;
                    self.stream.flow_control().release_capacity(piece.len())?;
                    self.buffer.extend_from_slice(&piece);
                }
                None => return Ok(None),
            }
        }
    }

    /// Returns the next message, or `None` at the end.
    pub(super) async fn next<T: Message + Default>(&mut self) -> Result<Option<T>, Status> {
        let Some(bytes) = self.next_bytes().await? else { return Ok(None) };
        let message = T::decode(bytes);
        message.map(Some).map_err(|error| Status::new(INTERNAL, error.to_string()))
    }

    /// Returns the result of a call after its last message.
    pub(super) async fn end(&mut self) -> Result<(), Status> {
        match self.stream.trailers().await? {
            Some(trailers) => Status::from_trailers(&trailers),
            None => Err(Status::new(UNAVAILABLE, "the connection closed")),
        }
    }
}

/// Sends messages in a call.
pub(super) struct Outbox(pub(super) SendStream<Bytes>);

impl Outbox {
    /// Sends a message. Waits for flow control.
    pub(super) async fn send(&mut self, message: &impl Message) -> Result<(), Status> {
        let mut bytes = encode(message);
        while !bytes.is_empty() {
            self.0.reserve_capacity(bytes.len());
            while self.0.capacity() == 0 {
                let capacity = poll_fn(|context| self.0.poll_capacity(context)).await;
                capacity.ok_or_else(|| Status::new(UNAVAILABLE, "the call was cancelled"))??;
            }
            let piece = bytes.split_to(self.0.capacity().min(bytes.len()));
            self.0.send_data(piece, false)?;
        }
        Ok(())
    }
}

fn encode(message: &impl Message) -> Bytes {
    let length = message.encoded_len();
    let mut bytes = BytesMut::with_capacity(HEADER_LEN + length);
    bytes.put_u8(0);
    bytes.put_u32(u32::try_from(length).expect("messages are at most a few megabytes"));
    message.encode(&mut bytes).expect("the buffer grows");
    bytes.freeze()
}

/// Calls a method with one message, and returns the response.
pub(super) async fn call(
    client: &SendRequest<Bytes>,
    method: &str,
    message: &impl Message,
) -> Result<Inbox, Status> {
    let (response, mut outbox) = start(client, method, &[]).await?;
    outbox.send(message).await?;
    outbox.0.send_data(Bytes::new(), true)?;
    receive(response).await
}

/// Starts a call without sending a message.
pub(super) async fn start(
    client: &SendRequest<Bytes>,
    method: &str,
    metadata: &[(&str, &str)],
) -> Result<(ResponseFuture, Outbox), Status> {
    let mut request = hyper::Request::post(format!("http://docker{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    for (name, value) in metadata {
        request = request.header(*name, *value);
    }
    let request = request.body(()).expect("method names and ids are valid in a request");
    let (response, stream) = client.clone().ready().await?.send_request(request, false)?;
    Ok((response, Outbox(stream)))
}

/// Waits for the response headers of a call.
pub(super) async fn receive(response: ResponseFuture) -> Result<Inbox, Status> {
    let response = response.await?;
    // A call that fails immediately has its result in the response headers.
    if response.headers().contains_key("grpc-status") {
        Status::from_trailers(response.headers())?;
    }
    Ok(Inbox::new(response.into_body()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_round_trips_through_trailers() {
        for message in ["", "exit code: 7", "100 % of `ü`\n%41"] {
            let status = Err(Status::new(NOT_FOUND, message));
            assert_eq!(Status::from_trailers(&Status::trailers(&status)), status);
        }
        assert_eq!(Status::from_trailers(&Status::trailers(&Ok(()))), Ok(()));
        assert_eq!(Status::from_trailers(&HeaderMap::new()), Err(Status::new(INTERNAL, "")));
    }

    #[test]
    fn percent_sign_without_digits_is_kept() {
        assert_eq!(unescape("5 %, 10%"), "5 %, 10%");
    }
}
