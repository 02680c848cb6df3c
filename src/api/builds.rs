//! Image builds: the options, and the protocol between agent and client during a build.
//!
//! The agent sends [`BuildLine`]s. When the builder needs the build context, a secret or an SSH agent, the agent
//! requests it from the client on a new channel. The client responds with frames in the body of its HTTP request. A
//! frame has a type (one byte), a channel and the length of its content (four bytes each), and the content.

pub mod follow;
pub mod serve;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use data_encoding::BASE64;
use futures_util::{Stream, StreamExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ApiError;
use muster_docker::{Answer, BoxStream, BuildImage, BuildInput};
use muster_model::HostId;

/// Header of a build request with [`BuildOptions`] as JSON in base64, since build arguments may contain any character.
pub const BUILD_HEADER: &str = "muster-build";

/// Maximum size of a frame's content in bytes.
const FRAME_MAX: usize = 1024 * 1024;
/// Size of the type, the channel and the length.
const HEADER_LEN: usize = 9;

/// Channel of the build context.
pub const CONTEXT_CHANNEL: u32 = 0;

/// Options of a build request.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct BuildOptions {
    /// What to build.
    #[serde(flatten)]
    pub image: BuildImage,
    /// The host that builds it. By default, the agent's own host.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostId>,
}

impl BuildOptions {
    /// Encodes the value of [`BUILD_HEADER`].
    pub fn to_header(&self) -> String {
        let json = serde_json::to_vec(self).expect("options contain only strings, maps and flags");
        BASE64.encode(&json)
    }

    /// Decodes the value of [`BUILD_HEADER`].
    ///
    /// # Errors
    ///
    /// If it is not valid base64 or contains invalid options.
    pub fn from_header(value: &[u8]) -> Result<Self, ApiError> {
        let invalid =
            |detail: String| ApiError::user(format!("invalid header `{BUILD_HEADER}`: {detail}"));
        let json = BASE64.decode(value).map_err(|error| invalid(error.to_string()))?;
        serde_json::from_slice(&json).map_err(|error| invalid(error.to_string()))
    }
}

/// A message from the agent during a build.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum BuildLine {
    /// Output of the classic builder.
    Output(String),
    /// Progress of BuildKit as Base64, which [`muster_docker::steps::Steps`] decodes.
    Progress(String),
    /// The agent requests data, which the client sends on this channel.
    Ask {
        /// The channel.
        channel: u32,
        /// The requested data.
        wanted: BuildInput,
    },
    /// Bytes for the client's SSH agent.
    Input {
        /// The channel.
        channel: u32,
        /// Base64.
        bytes: String,
    },
    /// The build failed. Always the last line.
    Failed(ApiError),
    /// The image was built. Always the last line.
    Done,
}

const CHUNK: u8 = 1;
const END: u8 = 2;
const FAILED: u8 = 3;

/// Encodes a part of an answer. Content above the maximum size is split into several frames.
pub fn encode_answer(channel: u32, answer: &Answer) -> Bytes {
    let (kind, content) = match answer {
        Answer::Piece(bytes) => (CHUNK, bytes.clone()),
        Answer::End => (END, Bytes::new()),
        Answer::Failed(reason) => {
            (FAILED, Bytes::copy_from_slice(&reason.as_bytes()[..reason.len().min(FRAME_MAX)]))
        }
    };
    let mut encoded = BytesMut::with_capacity(HEADER_LEN + content.len());
    let mut rest = content;
    loop {
        let piece = rest.split_to(rest.len().min(FRAME_MAX));
        encoded.put_u8(kind);
        encoded.put_u32(channel);
        encoded.put_u32(piece.len() as u32);
        encoded.put_slice(&piece);
        if rest.is_empty() {
            return encoded.freeze();
        }
    }
}

/// Decodes frames from chunks of any size. Ends when the client disconnects or sends an invalid frame.
pub fn decode_answers<S, E>(pieces: S) -> BoxStream<(u32, Answer)>
where
    S: Stream<Item = Result<Bytes, E>> + Send + Unpin + 'static,
    E: Send + 'static,
{
    Box::pin(futures_util::stream::unfold(
        (pieces, BytesMut::new()),
        |(mut pieces, mut buffer)| async move {
            loop {
                while let Some((kind, channel, content)) = take_frame(&mut buffer)? {
                    let answer = match kind {
                        CHUNK => Answer::Piece(content),
                        END => Answer::End,
                        FAILED => Answer::Failed(String::from_utf8_lossy(&content).into_owned()),
                        // Later versions may add types.
                        _ => continue,
                    };
                    return Some(((channel, answer), (pieces, buffer)));
                }
                buffer.extend_from_slice(&pieces.next().await?.ok()?);
            }
        },
    ))
}

/// Returns a complete frame, or `Some(None)` if there is none yet. `None` means that the frame is invalid.
fn take_frame(buffer: &mut BytesMut) -> Option<Option<(u8, u32, Bytes)>> {
    let Some(mut head) = buffer.get(..HEADER_LEN) else { return Some(None) };
    let (kind, channel, length) = (head.get_u8(), head.get_u32(), head.get_u32() as usize);
    if length > FRAME_MAX {
        return None;
    }
    if buffer.len() < HEADER_LEN + length {
        return Some(None);
    }
    buffer.advance(HEADER_LEN);
    Some(Some((kind, channel, buffer.split_to(length).freeze())))
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use muster_docker::BuildKitOptions;

    #[test]
    fn build_options_round_trip_through_the_header() {
        let image = BuildImage {
            reference: "shop-web:muster-1".to_owned(),
            dockerfile: "Dockerfile".to_owned(),
            args: BTreeMap::from([("NAME".to_owned(), "zwei\nZeilen".to_owned())]),
            target: Some("final".to_owned()),
            labels: BTreeMap::new(),
            pull: true,
            no_cache: false,
            network: Some("host".to_owned()),
            shm_size: Some(64 * 1024 * 1024),
            kit: BuildKitOptions {
                secrets: BTreeSet::from(["token".to_owned()]),
                ..BuildKitOptions::default()
            },
        };
        let options = BuildOptions { image, host: Some("h2".into()) };
        assert_eq!(BuildOptions::from_header(options.to_header().as_bytes()), Ok(options));
        assert!(BuildOptions::from_header(b"{}").is_err());
    }

    #[tokio::test]
    async fn answers_decode_across_any_chunk_boundary() {
        let long = Bytes::from(vec![7; FRAME_MAX + 1]);
        let sent = [
            (CONTEXT_CHANNEL, Answer::Piece(Bytes::from_static(b"tar"))),
            (3, Answer::Failed("no `ü`".to_owned())),
            (CONTEXT_CHANNEL, Answer::End),
            (2, Answer::Piece(long.clone())),
        ];
        let mut bytes = vec![200, 0, 0, 0, 0, 0, 0, 0, 1, 9];
        bytes.extend(sent.iter().flat_map(|(channel, answer)| encode_answer(*channel, answer)));
        for size in [1, 7, bytes.len()] {
            let pieces = bytes.chunks(size).map(|piece| Ok::<_, ()>(Bytes::copy_from_slice(piece)));
            let pieces: Vec<_> = pieces.collect();
            let read = decode_answers(futures_util::stream::iter(pieces)).collect::<Vec<_>>().await;
            assert_eq!(read[..3], sent[..3], "in pieces of {size}");
            assert_eq!(read[3], (2, Answer::Piece(long.slice(1..))));
            assert_eq!(read.len(), 5);
        }
    }

    #[tokio::test]
    async fn decoding_stops_at_an_invalid_frame() {
        let mut bytes = vec![CHUNK, 0, 0, 0, 0, 255, 0, 0, 0];
        bytes.extend(encode_answer(0, &Answer::End));
        let pieces = futures_util::stream::iter([Ok::<_, ()>(Bytes::from(bytes))]);
        assert_eq!(decode_answers(pieces).collect::<Vec<_>>().await, []);
    }
}
