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

use super::error::one_sentence;
use super::session::{Link, START_LIMIT, bounded, versioned};
use crate::{ATTACH_MAX, EngineError, Said};

/// Maximum number of containers waiting for a user to attach. When exceeded, the oldest connection is closed.
const HELD_MAX: usize = 64;
/// Buffer size for output.
const PIECE: usize = 32 * 1024;
/// Length of the header before each chunk of output if there is no terminal.
const HEAD: usize = 8;
/// Stream type of standard output in the header.
const STDOUT: u8 = 1;

/// A raw connection to a program.
pub(super) type Hijacked = TokioIo<Upgraded>;

#[derive(Deserialize)]
struct Refusal {
    message: String,
}

enum Answer {
    Ours(Upgraded),
    Plain(Box<Parts>, Bytes),
}

/// Requests an upgraded connection at `path`. `action` completes "failed to …".
pub(super) async fn hijack(
    link: &Link,
    action: &str,
    path: &str,
    body: Bytes,
) -> Result<Hijacked, EngineError> {
    let request = request(path).header(UPGRADE, "tcp").header(CONTENT_TYPE, "application/json");
    upgraded(action, send(link, action, request, body).await?)
}

/// Upgrades a request to `path` to an HTTP/2 connection.
pub(super) async fn http2(
    link: &Link,
    action: &str,
    path: &str,
    headers: &[(&str, &str)],
) -> Result<Hijacked, EngineError> {
    let request = request(path).header(UPGRADE, "h2c");
    let request =
        headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
    upgraded(action, send(link, action, request, Bytes::new()).await?)
}

fn upgraded(action: &str, answer: Answer) -> Result<Hijacked, EngineError> {
    match answer {
        Answer::Ours(upgraded) => Ok(TokioIo::new(upgraded)),
        Answer::Plain(parts, body) => Err(refusal(action, parts.status, &body)),
    }
}

/// Returns the builder that the engine prefers, if it names one: `1` is the classic builder, and `2` BuildKit.
pub(super) async fn builder_version(link: &Link) -> Result<Option<String>, EngineError> {
    let request = Request::get("/_ping").header(HOST, "docker");
    let answer = send(link, "query Docker's builder", request, Bytes::new()).await?;
    Ok(match answer {
        Answer::Ours(_) => None,
        Answer::Plain(parts, _) => {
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
    link: &Link,
    action: &str,
    path: &str,
    body: Bytes,
) -> Result<(), EngineError> {
    let request = request(path).header(UPGRADE, "tcp").header(CONTENT_TYPE, "application/json");
    match send(link, action, request, body).await? {
        Answer::Plain(parts, body) if !parts.status.is_success() => {
            Err(refusal(action, parts.status, &body))
        }
        Answer::Ours(_) | Answer::Plain(..) => Ok(()),
    }
}

/// Returns a response that bollard cannot decode.
async fn get(link: &Link, action: &str, path: &str) -> Result<Bytes, EngineError> {
    let request = Request::get(path).header(HOST, "docker");
    match send(link, action, request, Bytes::new()).await? {
        Answer::Plain(parts, body) if parts.status.is_success() => Ok(body),
        Answer::Plain(parts, body) => Err(refusal(action, parts.status, &body)),
        Answer::Ours(_) => Ok(Bytes::new()),
    }
}

/// Like [`get`], and parses the response.
pub(super) async fn get_json<T: serde::de::DeserializeOwned>(
    link: &Link,
    action: &str,
    path: &str,
) -> Result<T, EngineError> {
    serde_json::from_slice(&get(link, action, path).await?).map_err(|error| EngineError::Refused {
        action: action.to_owned(),
        status: 0,
        detail: error.to_string(),
    })
}

fn refusal(action: &str, status: StatusCode, body: &[u8]) -> EngineError {
    let refusal = serde_json::from_slice::<Refusal>(body).map(|refusal| refusal.message);
    let detail = refusal.unwrap_or_else(|_| String::from_utf8_lossy(body).into_owned());
    let (action, detail) = (action.to_owned(), one_sentence(&detail));
    EngineError::Refused { action, status: status.as_u16(), detail }
}

/// Sends a request with the negotiated version before its path.
async fn send(
    link: &Link,
    action: &str,
    request: Builder,
    body: Bytes,
) -> Result<Answer, EngineError> {
    let api = link.session().await?.api;
    let mut request =
        request.body(Full::new(body)).expect("ids and numbers are valid in a path and headers");
    if let Some(uri) = versioned(request.uri(), api) {
        *request.uri_mut() = uri;
    }
    let answer = bounded(action, START_LIMIT, ask(link.socket(), request)).await?;
    answer.map_err(|error| link.unreachable(&*error))
}

async fn ask(
    socket: &str,
    request: Request<Full<Bytes>>,
) -> Result<Answer, Box<dyn std::error::Error + Send + Sync>> {
    let stream = UnixStream::connect(socket).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut connection = pin!(connection.with_upgrades());
    let exchange = async {
        let response = sender.send_request(request).await?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            return hyper::upgrade::on(response).await.map(Answer::Ours);
        }
        let (parts, body) = response.into_parts();
        Ok(Answer::Plain(Box::new(parts), body.collect().await?.to_bytes()))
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
pub(super) struct Output<R> {
    from: R,
    terminal: bool,
    /// Stream type and remaining bytes of the current chunk.
    piece: (u8, usize),
}

impl<R: AsyncRead + Unpin> Output<R> {
    pub(super) fn new(from: R, terminal: bool) -> Self {
        Self { from, terminal, piece: (0, 0) }
    }

    /// Returns the next chunk, or `None` at the end.
    ///
    /// # Errors
    ///
    /// If the connection broke.
    pub(super) async fn next(&mut self) -> io::Result<Option<Said>> {
        if !self.terminal {
            while self.piece.1 == 0 {
                let Some(head) = self.head().await? else { return Ok(None) };
                let [kind, _, _, _, length @ ..] = head;
                self.piece = (kind, u32::from_be_bytes(length) as usize);
            }
        }
        let most = if self.terminal { PIECE } else { PIECE.min(self.piece.1) };
        let mut bytes = vec![0; most];
        let length = self.from.read(&mut bytes).await?;
        match (length, self.terminal) {
            (0, true) => return Ok(None),
            (0, false) => return Err(io::ErrorKind::UnexpectedEof.into()),
            (_, true) => {}
            (length, false) => self.piece.1 -= length,
        }
        bytes.truncate(length);
        let bytes = Bytes::from(bytes);
        let is_output = self.terminal || self.piece.0 <= STDOUT;
        Ok(Some(if is_output { Said::Output(bytes) } else { Said::Errors(bytes) }))
    }

    async fn head(&mut self) -> io::Result<Option<[u8; HEAD]>> {
        let mut head = [0; HEAD];
        let mut n_read = 0;
        while n_read < HEAD {
            match self.from.read(&mut head[n_read..]).await? {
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
pub(super) struct Waiting {
    pub(super) way: Hijacked,
    pub(super) terminal: bool,
    since: Instant,
}

/// Connections that have not been requested yet, by container id.
#[derive(Debug, Default)]
pub(super) struct Held(Mutex<BTreeMap<String, Waiting>>);

impl Held {
    fn all(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, Waiting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Stores a connection until it is requested.
    pub(super) fn put(&self, id: &str, way: Hijacked, terminal: bool) {
        let mut all = self.all();
        let oldest = all.iter().min_by_key(|(_, held)| held.since).map(|(id, _)| id.clone());
        if let Some(oldest) = oldest.filter(|_| all.len() >= HELD_MAX) {
            tracing::warn!(
                container = oldest,
                "nobody attached to it, and the limit of waiting containers is reached"
            );
            all.remove(&oldest);
        }
        all.insert(id.to_owned(), Waiting { way, terminal, since: Instant::now() });
    }

    /// Returns a connection and removes it.
    pub(super) fn take(&self, id: &str) -> Option<Waiting> {
        self.all().remove(id)
    }

    /// Closes connections that were not requested in time. Their programs see the end of input.
    pub(super) fn sweep(&self) {
        self.all().retain(|_, held| held.since.elapsed() < ATTACH_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(kind: u8, text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [&[kind, 0, 0, 0], &length[..], text.as_bytes()].concat()
    }

    async fn told(bytes: &[u8], terminal: bool) -> (String, io::Result<()>) {
        let (mut output, mut words) = (Output::new(bytes, terminal), String::new());
        loop {
            match output.next().await {
                Ok(Some(Said::Output(bytes))) => words += &format!("o{}", bytes.escape_ascii()),
                Ok(Some(Said::Errors(bytes))) => words += &format!("e{}", bytes.escape_ascii()),
                Ok(Some(Said::Ended(_))) => unreachable!("it is not told there"),
                Ok(None) => return (words, Ok(())),
                Err(error) => return (words, Err(error)),
            }
        }
    }

    #[tokio::test]
    async fn outputs_are_told_apart_and_empty_pieces_passed_over() {
        let bytes = [piece(1, "one"), piece(2, ""), piece(2, "two"), piece(1, "three")].concat();
        let (words, end) = told(&bytes, false).await;
        assert_eq!((words.as_str(), end.is_ok()), ("ooneetwoothree", true));
    }

    #[tokio::test]
    async fn a_piece_that_is_cut_off_is_an_error() {
        for cut in [1, 3, 9, 10] {
            let whole = piece(1, "word");
            assert!(told(&whole[..whole.len() - cut], false).await.1.is_err(), "{cut}");
        }
    }

    #[tokio::test]
    async fn what_a_terminal_shows_is_taken_as_it_is() {
        let (words, end) = told(b"\x01\x00\x02one", true).await;
        assert_eq!((words.as_str(), end.is_ok()), ("o\\x01\\x00\\x02one", true));
    }
}
