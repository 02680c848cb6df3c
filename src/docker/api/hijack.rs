//! Connections to the daemon that are upgraded to raw bidirectional streams. Does not use bollard, which guesses from
//! the output whether there is a terminal, and hangs if the guess is wrong.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, UPGRADE};
use hyper::http::request::Builder;
use hyper::http::response::Parts;
use hyper::upgrade::Upgraded;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::net::UnixStream;
use tokio::time::Instant;

use super::error::root_cause;
use super::session::{Daemon, START_TIMEOUT, versioned, with_timeout};
use crate::{ATTACH_TIMEOUT, EngineError, ExecOutput};

/// Maximum number of containers waiting for a user to attach. When exceeded, the oldest connection is closed.
const PENDING_MAX: usize = 64;
/// Buffer size for output.
const BUFFER_SIZE: usize = 32 * 1024;
/// Length of the header before each chunk of output if there is no terminal.
const HEADER_LEN: usize = 8;
/// Stream type of standard output in the header.
const STDOUT: u8 = 1;

/// A raw connection to a program.
pub(super) type Hijacked = TokioIo<Upgraded>;

#[derive(Deserialize)]
struct ErrorBody {
    message: String,
}

enum RawResponse {
    Upgraded(Upgraded),
    Plain(Box<Parts>, Bytes),
}

/// Requests an upgraded connection at `path`. `action` completes "failed to …".
pub(super) async fn hijack(
    daemon: &Daemon,
    action: &str,
    path: &str,
    body: Bytes,
) -> Result<Hijacked, EngineError> {
    let request = request(path).header(UPGRADE, "tcp").header(CONTENT_TYPE, "application/json");
    upgraded(action, send(daemon, action, request, body).await?)
}

/// Upgrades a request to `path` to an HTTP/2 connection.
pub(super) async fn http2(
    daemon: &Daemon,
    action: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<Hijacked, EngineError> {
    let request = request(path).header(UPGRADE, "h2c");
    let request =
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    upgraded(action, send(daemon, action, request, Bytes::new()).await?)
}

fn upgraded(action: &str, answer: RawResponse) -> Result<Hijacked, EngineError> {
    match answer {
        RawResponse::Upgraded(upgraded) => Ok(TokioIo::new(upgraded)),
        RawResponse::Plain(parts, body) => Err(response_error(action, parts.status, &body)),
    }
}

/// Returns the builder that the engine prefers, if it names one: `1` is the classic builder, and `2` BuildKit.
pub(super) async fn builder_version(daemon: &Daemon) -> Result<Option<String>, EngineError> {
    let request = Request::get("/_ping").header(HOST, "docker");
    let answer = send(daemon, "query Docker's builder", request, Bytes::new()).await?;
    Ok(match answer {
        RawResponse::Upgraded(_) => None,
        RawResponse::Plain(parts, _) => {
            let version =
                parts.headers.get("builder-version").and_then(|value| value.to_str().ok());
            version.filter(|version| !version.is_empty()).map(str::to_owned)
        }
    })
}

fn request(path: &str) -> Builder {
    Request::post(path).header(HOST, "docker").header(CONNECTION, "Upgrade")
}

/// Sends a request whose response does not matter if it is successful. bollard does not support all of them.
pub(super) async fn post(
    daemon: &Daemon,
    action: &str,
    path: &str,
    body: Bytes,
) -> Result<(), EngineError> {
    let request = request(path).header(UPGRADE, "tcp").header(CONTENT_TYPE, "application/json");
    match send(daemon, action, request, body).await? {
        RawResponse::Plain(parts, body) if !parts.status.is_success() => {
            Err(response_error(action, parts.status, &body))
        }
        RawResponse::Upgraded(_) | RawResponse::Plain(..) => Ok(()),
    }
}

/// Fetches and parses a response that bollard cannot decode.
pub(super) async fn get_json<T: serde::de::DeserializeOwned>(
    daemon: &Daemon,
    action: &str,
    path: &str,
) -> Result<T, EngineError> {
    let request = Request::get(path).header(HOST, "docker");
    let body = match send(daemon, action, request, Bytes::new()).await? {
        RawResponse::Plain(parts, body) if parts.status.is_success() => body,
        RawResponse::Plain(parts, body) => return Err(response_error(action, parts.status, &body)),
        RawResponse::Upgraded(_) => Bytes::new(),
    };
    serde_json::from_slice(&body).map_err(|error| EngineError::Refused {
        action: action.to_owned(),
        status: 0,
        detail: error.to_string(),
    })
}

fn response_error(action: &str, status: StatusCode, body: &[u8]) -> EngineError {
    let refusal = serde_json::from_slice::<ErrorBody>(body).map(|refusal| refusal.message);
    let detail = refusal.unwrap_or_else(|_| String::from_utf8_lossy(body).into_owned());
    let (action, detail) = (action.to_owned(), root_cause(&detail));
    EngineError::Refused { action, status: status.as_u16(), detail }
}

/// Sends a request with the negotiated version before its path.
async fn send(
    daemon: &Daemon,
    action: &str,
    request: Builder,
    body: Bytes,
) -> Result<RawResponse, EngineError> {
    let api = daemon.session().await?.api;
    let mut request =
        request.body(Full::new(body)).expect("ids and numbers are valid in a path and headers");
    if let Some(uri) = versioned(request.uri(), api) {
        *request.uri_mut() = uri;
    }
    let answer = with_timeout(action, START_TIMEOUT, round_trip(daemon.socket(), request)).await?;
    answer.map_err(|error| daemon.unreachable(&*error))
}

async fn round_trip(
    socket: &str,
    request: Request<Full<Bytes>>,
) -> Result<RawResponse, Box<dyn std::error::Error + Send + Sync>> {
    let stream = UnixStream::connect(socket).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut connection = pin!(connection.with_upgrades());
    let exchange = async {
        let response = sender.send_request(request).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return hyper::upgrade::on(response).await.map(RawResponse::Upgraded);
        }
        let (parts, body) = response.into_parts();
        Ok(RawResponse::Plain(Box::new(parts), body.collect().await?.to_bytes()))
    };
    let mut exchange = pin!(exchange);
    // Both branches keep being polled: the HTTP connection ends when it is upgraded or broken.
    let answer = tokio::select! {
        answer = &mut exchange => answer,
        _ = &mut connection => exchange.await,
    };
    Ok(answer?)
}

/// Decodes the output of a program from a connection.
#[derive(Debug)]
pub(super) struct OutputDecoder<R> {
    reader: R,
    terminal: bool,
    /// Stream type and remaining bytes of the current chunk.
    chunk: (u8, usize),
}

impl<R: AsyncRead + Unpin> OutputDecoder<R> {
    pub(super) fn new(reader: R, terminal: bool) -> Self {
        Self { reader, terminal, chunk: (0, 0) }
    }

    /// Returns the next chunk, or `None` at the end.
    ///
    /// # Errors
    ///
    /// If the connection broke.
    pub(super) async fn next(&mut self) -> io::Result<Option<ExecOutput>> {
        if !self.terminal {
            while self.chunk.1 == 0 {
                let Some(head) = self.read_header().await? else { return Ok(None) };
                let [kind, _, _, _, length @ ..] = head;
                self.chunk = (kind, u32::from_be_bytes(length) as usize);
            }
        }
        let limit = if self.terminal { BUFFER_SIZE } else { BUFFER_SIZE.min(self.chunk.1) };
        let mut bytes = vec![0; limit];
        let length = self.reader.read(&mut bytes).await?;
        match (length, self.terminal) {
            (0, true) => return Ok(None),
            (0, false) => return Err(io::ErrorKind::UnexpectedEof.into()),
            (_, true) => {}
            (length, false) => self.chunk.1 -= length,
        }
        bytes.truncate(length);
        let bytes = Bytes::from(bytes);
        let is_output = self.terminal || self.chunk.0 <= STDOUT;
        Ok(Some(if is_output { ExecOutput::Output(bytes) } else { ExecOutput::Errors(bytes) }))
    }

    async fn read_header(&mut self) -> io::Result<Option<[u8; HEADER_LEN]>> {
        let mut head = [0; HEADER_LEN];
        let mut n_read = 0;
        while n_read < HEADER_LEN {
            match self.reader.read(&mut head[n_read..]).await? {
                0 if n_read == 0 => return Ok(None),
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                length => n_read += length,
            }
        }
        Ok(Some(head))
    }
}

/// A connection to a started container, before a user requests it.
#[derive(Debug)]
pub(super) struct PendingAttach {
    pub(super) connection: Hijacked,
    pub(super) terminal: bool,
    since: Instant,
}

/// Connections that have not been requested yet, by container id.
#[derive(Debug, Default)]
pub(super) struct PendingAttaches(Mutex<BTreeMap<String, PendingAttach>>);

impl PendingAttaches {
    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, PendingAttach>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a connection until it is requested.
    pub(super) fn put(&self, id: &str, connection: Hijacked, terminal: bool) {
        let mut all = self.lock();
        let oldest = all.iter().min_by_key(|(_, pending)| pending.since).map(|(id, _)| id.clone());
        if let Some(oldest) = oldest.filter(|_| all.len() >= PENDING_MAX) {
            tracing::warn!(
                container = oldest,
                "no client attached to it, and the limit on waiting containers was reached"
            );
            all.remove(&oldest);
        }
        all.insert(id.to_owned(), PendingAttach { connection, terminal, since: Instant::now() });
    }

    pub(super) fn take(&self, id: &str) -> Option<PendingAttach> {
        self.lock().remove(id)
    }

    /// Closes connections that were not requested in time. Their programs see the end of input.
    pub(super) fn sweep(&self) {
        self.lock().retain(|_, pending| pending.since.elapsed() < ATTACH_TIMEOUT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[kind, 0, 0, 0], &length[..], text.as_bytes()].concat()
    }

    async fn decode_all(bytes: &[u8], terminal: bool) -> (String, io::Result<()>) {
        let (mut output, mut message) = (OutputDecoder::new(bytes, terminal), String::new());
        loop {
            match output.next().await {
                Ok(Some(ExecOutput::Output(bytes))) => {
                    message += &format!("o{}", bytes.escape_ascii())
                }
                Ok(Some(ExecOutput::Errors(bytes))) => {
                    message += &format!("e{}", bytes.escape_ascii())
                }
                Ok(Some(ExecOutput::Ended(_))) => unreachable!("the stream has no exit code"),
                Ok(None) => return (message, Ok(())),
                Err(error) => return (message, Err(error)),
            }
        }
    }

    #[tokio::test]
    async fn streams_are_demultiplexed_and_empty_frames_skipped() {
        let bytes = [frame(1, "one"), frame(2, ""), frame(2, "two"), frame(1, "three")].concat();
        let (message, end) = decode_all(&bytes, false).await;
        assert_eq!((message.as_str(), end.is_ok()), ("ooneetwoothree", true));
    }

    #[tokio::test]
    async fn truncated_frame_is_an_error() {
        for cut in [1, 3, 9, 10] {
            let whole = frame(1, "word");
            assert!(decode_all(&whole[..whole.len() - cut], false).await.1.is_err(), "{cut}");
        }
    }

    #[tokio::test]
    async fn terminal_output_passes_through_unchanged() {
        let (message, end) = decode_all(b"\x01\x00\x02one", true).await;
        assert_eq!((message.as_str(), end.is_ok()), ("o\\x01\\x00\\x02one", true));
    }
}
