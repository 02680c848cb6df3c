//! Interactive programs in containers: the requests, and the frames that carry input and output between the command
//! line and agents, and between agents.
//!
//! A frame consists of one byte for its type, four bytes for the length of its content, and the content. Unknown types
//! are ignored, so that new ones can be added.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use data_encoding::BASE64;
use futures_util::{Stream, StreamExt};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::ApiError;
pub use crate::deprecated::console::*;
use muster_docker::BoxStream;
use muster_model::{AppName, Hook, ServiceName, TerminalSize};

/// Header with the request as JSON in base64, since the body carries the input.
pub const CONSOLE_HEADER: &str = "muster-console";

/// Maximum size of a request in bytes, which must fit into the header of a stream between hosts.
pub const REQUEST_SIZE_MAX: usize = 48 * 1024;

/// Maximum size of a frame's content in bytes.
pub const FRAME_MAX: usize = 64 * 1024;

/// Length of type and length fields.
const HEADER_LEN: usize = 5;

/// `muster exec`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExecRequest {
    /// App name.
    pub app: AppName,
    /// Name of the service, or of its one-off runs.
    pub service: ServiceName,
    /// Number of the replica. By default, the lowest running one, preferring those on the contacted host for local
    /// users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// Command, user and working directory.
    pub hook: Hook,
    /// Size of the terminal; `None` uses three pipes instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<TerminalSize>,
    /// Start the command without waiting for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub detach: bool,
}

/// Attaches to a run that was started with [`super::StartRun::attended`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AttachRequest {
    /// App name.
    pub app: AppName,
    /// Service name of its replica.
    pub name: ServiceName,
    /// Number of the run.
    pub run: u32,
}

/// A message of an interactive session.
#[derive(Debug, Clone, PartialEq)]
pub enum Frame {
    /// Input data.
    Input(Bytes),
    /// End of input.
    InputEnd,
    /// New size of the user's terminal.
    Resize(TerminalSize),
    /// The program has started. Always the first frame of the output.
    Begun,
    /// Data from standard output or the terminal.
    Output(Bytes),
    /// Data from standard error.
    Errors(Bytes),
    /// The exit code. Always the last frame.
    Ended(i64),
    /// An error. Always the last frame.
    Failed(ApiError),
    /// Keep-alive message, which detects broken connections.
    Alive,
}

/// A stream of frames. An error is the last item, and means that the sender is gone.
pub type Frames = BoxStream<Result<Frame, ApiError>>;

const INPUT: u8 = 1;
const INPUT_END: u8 = 2;
const RESIZE: u8 = 3;
const STARTED: u8 = 4;
const STDOUT: u8 = 5;
const STDERR: u8 = 6;
const EXITED: u8 = 7;
const FAILED: u8 = 8;
const KEEPALIVE: u8 = 9;

impl Frame {
    /// Returns true for a frame that ends the stream.
    pub fn is_last(&self) -> bool {
        match self {
            Self::Ended(_) | Self::Failed(_) => true,
            Self::Input(_)
            | Self::InputEnd
            | Self::Resize(_)
            | Self::Begun
            | Self::Output(_)
            | Self::Errors(_)
            | Self::Alive => false,
        }
    }

    /// Encodes the frame. Splits content that is longer than [`FRAME_MAX`] into several frames.
    pub fn encode(&self) -> Bytes {
        let (kind, content) = match self {
            Self::Input(bytes) => (INPUT, bytes.clone()),
            Self::InputEnd => (INPUT_END, Bytes::new()),
            Self::Resize(TerminalSize { columns, rows }) => {
                let (columns, rows) = (columns.to_be_bytes(), rows.to_be_bytes());
                (RESIZE, Bytes::from([columns, rows].concat()))
            }
            Self::Begun => (STARTED, Bytes::new()),
            Self::Output(bytes) => (STDOUT, bytes.clone()),
            Self::Errors(bytes) => (STDERR, bytes.clone()),
            Self::Ended(code) => (EXITED, Bytes::copy_from_slice(&code.to_be_bytes())),
            Self::Failed(error) => {
                let json = serde_json::to_vec(error).expect("errors contain only strings");
                // A truncated JSON document would be invalid.
                let message =
                    ApiError { message: "it failed".to_owned(), hint: None, ..error.clone() };
                let short = || serde_json::to_vec(&message).expect("errors contain only strings");
                (FAILED, Bytes::from(if json.len() > FRAME_MAX { short() } else { json }))
            }
            Self::Alive => (KEEPALIVE, Bytes::new()),
        };
        let n_frames = content.len().div_ceil(FRAME_MAX).max(1);
        let mut encoded = BytesMut::with_capacity(n_frames * HEADER_LEN + content.len());
        let mut rest = content;
        loop {
            let piece = rest.split_to(rest.len().min(FRAME_MAX));
            encoded.put_u8(kind);
            encoded.put_u32(piece.len() as u32);
            encoded.put_slice(&piece);
            if rest.is_empty() {
                return encoded.freeze();
            }
        }
    }

    /// Returns `None` if the type is unknown.
    fn decode(kind: u8, mut content: Bytes) -> Result<Option<Self>, ApiError> {
        let fits = |length| {
            if content.len() == length { Ok(()) } else { Err(protocol_error("wrong length")) }
        };
        Ok(Some(match kind {
            INPUT => Self::Input(content),
            INPUT_END => Self::InputEnd,
            RESIZE => {
                fits(4)?;
                Self::Resize(TerminalSize { columns: content.get_u16(), rows: content.get_u16() })
            }
            STARTED => Self::Begun,
            STDOUT => Self::Output(content),
            STDERR => Self::Errors(content),
            EXITED => {
                fits(8)?;
                Self::Ended(content.get_i64())
            }
            FAILED => Self::Failed(
                serde_json::from_slice(&content)
                    .map_err(|error| protocol_error(&error.to_string()))?,
            ),
            KEEPALIVE => Self::Alive,
            _ => return Ok(None),
        }))
    }
}

fn protocol_error(detail: &str) -> ApiError {
    ApiError::cluster(format!("invalid frame: {detail}"))
}

/// Decodes frames from chunks of any size. Ends with the input, or after an error.
pub fn decode_frames<S>(chunks: S) -> Frames
where
    S: Stream<Item = Result<Bytes, String>> + Send + Unpin + 'static,
{
    let reader = Reader { chunks, buffer: BytesMut::new(), ended: false };
    Box::pin(futures_util::stream::unfold(reader, |mut reader| async move {
        let item = reader.next().await?;
        reader.ended |= item.is_err();
        Some((item, reader))
    }))
}

struct Reader<S> {
    chunks: S,
    buffer: BytesMut,
    ended: bool,
}

impl<S: Stream<Item = Result<Bytes, String>> + Unpin> Reader<S> {
    async fn next(&mut self) -> Option<Result<Frame, ApiError>> {
        while !self.ended {
            match self.take_frame().transpose() {
                Some(frame) => return Some(frame),
                None if self.has_full_frame() => continue,
                None => {}
            }
            match self.chunks.next().await {
                Some(Ok(piece)) => self.buffer.extend_from_slice(&piece),
                Some(Err(detail)) => {
                    return Some(Err(ApiError::cluster(format!("the connection broke: {detail}"))));
                }
                None => {
                    self.ended = true;
                    // A connection that closes within a frame did not end properly.
                    return (!self.buffer.is_empty()).then(|| Err(protocol_error("incomplete")));
                }
            }
        }
        None
    }

    fn length(&self) -> Option<usize> {
        let length = self.buffer.get(1..HEADER_LEN)?;
        Some(u32::from_be_bytes(length.try_into().expect("the slice has four bytes")) as usize)
    }

    fn has_full_frame(&self) -> bool {
        self.length().is_some_and(|length| self.buffer.len() >= HEADER_LEN + length)
    }

    /// Returns a complete frame, or `None` if there is none yet or its type is unknown.
    fn take_frame(&mut self) -> Result<Option<Frame>, ApiError> {
        let Some(length) = self.length() else { return Ok(None) };
        if length > FRAME_MAX {
            return Err(protocol_error("too long"));
        }
        if !self.has_full_frame() {
            return Ok(None);
        }
        let head = self.buffer.split_to(HEADER_LEN);
        Frame::decode(head[0], self.buffer.split_to(length).freeze())
    }
}

/// Encodes the value of [`CONSOLE_HEADER`].
///
/// # Errors
///
/// If it exceeds [`REQUEST_SIZE_MAX`].
pub fn to_header<T: Serialize>(request: &T) -> Result<String, ApiError> {
    let json =
        serde_json::to_vec(request).expect("requests contain only strings, numbers and maps");
    if json.len() > REQUEST_SIZE_MAX {
        let message = format!(
            "the command and its environment variables exceed {} KiB",
            REQUEST_SIZE_MAX / 1024
        );
        return Err(ApiError::user(message).hint("pass large data through standard input"));
    }
    Ok(BASE64.encode(&json))
}

/// Decodes the value of [`CONSOLE_HEADER`].
///
/// # Errors
///
/// If it is not valid base64 or not a valid request.
pub fn from_header<T: DeserializeOwned>(value: &[u8]) -> Result<T, ApiError> {
    let invalid =
        |detail: String| ApiError::user(format!("invalid header `{CONSOLE_HEADER}`: {detail}"));
    let json = BASE64.decode(value).map_err(|error| invalid(error.to_string()))?;
    serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_frames() -> Vec<Frame> {
        vec![
            Frame::Begun,
            Frame::Input(Bytes::from_static(b"\0\xff typed")),
            Frame::Resize(TerminalSize { columns: 300, rows: 7 }),
            Frame::InputEnd,
            Frame::Alive,
            Frame::Output(Bytes::from_static(b"out")),
            Frame::Errors(Bytes::from_static(b"err")),
            Frame::Failed(ApiError::user("no").hint("yes")),
            Frame::Ended(-1),
        ]
    }

    async fn read(pieces: Vec<Result<Bytes, String>>) -> Vec<Result<Frame, String>> {
        let frames = decode_frames(futures_util::stream::iter(pieces));
        frames.map(|frame| frame.map_err(|error| error.message)).collect().await
    }

    #[tokio::test]
    async fn frames_decode_across_any_chunk_boundary() {
        let bytes: Vec<u8> =
            sample_frames().iter().flat_map(|frame| frame.encode().to_vec()).collect();
        let whole: Vec<_> = sample_frames().into_iter().map(Ok).collect();
        for size in [1, 3, 7, 4096] {
            let pieces = bytes.chunks(size).map(|piece| Ok(Bytes::copy_from_slice(piece)));
            assert_eq!(read(pieces.collect()).await, whole, "in pieces of {size}");
        }
    }

    #[tokio::test]
    async fn long_payload_is_split_into_frames() {
        let long = Bytes::from(vec![7; 2 * FRAME_MAX + 1]);
        let frames = read(vec![Ok(Frame::Output(long.clone()).encode())]).await;
        assert_eq!(frames.len(), 3);
        let expected = long.chunks(FRAME_MAX).map(|chunk| Ok(Frame::Output(long.slice_ref(chunk))));
        assert_eq!(frames, expected.collect::<Vec<_>>());
        let message = "x".repeat(FRAME_MAX);
        let failed = read(vec![Ok(Frame::Failed(ApiError::user(message)).encode())]).await;
        assert_eq!(failed, [Ok(Frame::Failed(ApiError::user("it failed")))]);
    }

    #[tokio::test]
    async fn unknown_frame_is_skipped_and_malformed_frame_fails() {
        let known = Frame::Ended(3).encode();
        let unknown = Bytes::from_static(&[200, 0, 0, 0, 2, 1, 2]);
        assert_eq!(read(vec![Ok(unknown), Ok(known.clone())]).await, [Ok(Frame::Ended(3))]);
        for (bytes, message) in [
            (&[STDOUT, 0, 1, 0, 1][..], "invalid frame: too long"),
            (&[RESIZE, 0, 0, 0, 1, 1], "invalid frame: wrong length"),
            (&[STDOUT, 0, 0, 0, 9, 1], "invalid frame: incomplete"),
        ] {
            let frames = read(vec![Ok(Bytes::copy_from_slice(bytes))]).await;
            assert_eq!(frames, [Err(message.to_owned())]);
        }
        let frames = read(vec![Err("reset".to_owned()), Ok(known)]).await;
        assert_eq!(frames, [Err("the connection broke: reset".to_owned())]);
    }

    #[test]
    fn request_header_round_trips_and_has_a_size_limit() {
        let mut request = ExecRequest {
            app: "shop".into(),
            service: "web".into(),
            index: Some(2),
            hook: Hook { command: vec!["sh".to_owned(), "ü\n".to_owned()], ..Hook::default() },
            terminal: Some(TerminalSize { columns: 80, rows: 24 }),
            detach: false,
        };
        let header = to_header(&request).unwrap();
        assert_eq!(from_header::<ExecRequest>(header.as_bytes()), Ok(request.clone()));
        assert!(from_header::<AttachRequest>(b"?").is_err());
        request.hook.command.push("x".repeat(REQUEST_SIZE_MAX));
        assert!(to_header(&request).unwrap_err().hint.is_some());
    }
}
