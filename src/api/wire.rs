//! Format of streamed responses, shared by router and client.

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{ApiError, FollowItem, HostNote};
pub use crate::cause::STOPPING;
use crate::cause::{CONNECTION_LOST, Cause};
pub use crate::deprecated::wire::*;
use muster_docker::BoxStream;

/// Maximum length of a line in a stream. A log line has at most 64 KiB, and escaping may expand a byte to six. BuildKit
/// splits its progress at about 1 MiB, and Base64 adds a third.
const LINE_MAX: usize = 2 * 1024 * 1024;

/// A line of a streamed response.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamItem<T> {
    /// The next item.
    Line(T),
    /// A host is missing or back; only if the query asks for it.
    Host(HostNote),
    /// The error that ended the stream.
    Error(ApiError),
}

/// Encodes an item as a line of JSON.
pub fn encode_item<T: Serialize>(item: Result<FollowItem<T>, ApiError>) -> Bytes {
    let item = match item {
        Ok(FollowItem::Line(item)) => StreamItem::Line(item),
        Ok(FollowItem::Host(note)) => StreamItem::Host(note),
        Err(error) => StreamItem::Error(error),
    };
    let mut line =
        serde_json::to_vec(&item).expect("streamed items contain only strings and flags");
    line.push(b'\n');
    Bytes::from(line)
}

/// Decodes a stream of JSON lines. Ends with the input, or after the first error, whether sent by the agent or caused
/// by the connection.
pub fn decode_items<T, S>(pieces: S) -> BoxStream<Result<FollowItem<T>, ApiError>>
where
    T: DeserializeOwned + Send + 'static,
    S: Stream<Item = Result<Bytes, String>> + Send + Unpin + 'static,
{
    Reader::decode(pieces, LINE_MAX)
}

/// Like [`decode_items`], for items that are whole responses. Their size depends on the app.
pub(crate) fn decode_responses<T: DeserializeOwned + Send + 'static>(
    pieces: impl Stream<Item = Result<Bytes, String>> + Send + Unpin + 'static,
) -> BoxStream<Result<FollowItem<T>, ApiError>> {
    Reader::decode(pieces, usize::MAX)
}

/// Drops the notes about hosts and returns only the lines.
pub fn lines<T: Send + 'static>(
    items: BoxStream<Result<FollowItem<T>, ApiError>>,
) -> BoxStream<Result<T, ApiError>> {
    Box::pin(items.filter_map(|item| {
        std::future::ready(match item {
            Ok(FollowItem::Line(item)) => Some(Ok(item)),
            Ok(FollowItem::Host(_)) => None,
            Err(error) => Some(Err(error)),
        })
    }))
}

/// Returns true if a stream ended because its agent stopped or the connection broke, so that it can be resumed.
pub fn is_disconnect(error: &ApiError) -> bool {
    Cause::of(error) == Some(Cause::Disconnected)
}

struct Reader<S> {
    chunks: S,
    line_max: usize,
    buffer: BytesMut,
    ended: bool,
}

impl<S: Stream<Item = Result<Bytes, String>> + Send + Unpin + 'static> Reader<S> {
    fn decode<T: DeserializeOwned + Send + 'static>(
        chunks: S,
        line_max: usize,
    ) -> BoxStream<Result<FollowItem<T>, ApiError>> {
        let reader = Self { chunks, line_max, buffer: BytesMut::new(), ended: false };
        Box::pin(futures_util::stream::unfold(reader, |mut reader| async move {
            let item = reader.next().await?;
            reader.ended = item.is_err();
            Some((item, reader))
        }))
    }

    async fn next<T: DeserializeOwned>(&mut self) -> Option<Result<FollowItem<T>, ApiError>> {
        while !self.ended {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line = self.buffer.split_to(end + 1);
                return Some(read_item(&line[..end]));
            }
            if self.buffer.len() > self.line_max {
                return Some(Err(ApiError::cluster("the agent sent an incomplete line")));
            }
            match self.chunks.next().await {
                Some(Ok(piece)) => self.buffer.extend_from_slice(&piece),
                Some(Err(detail)) => {
                    let message = format!("{CONNECTION_LOST}: {detail}");
                    return Some(Err(ApiError::cluster(message)));
                }
                None => self.ended = true,
            }
        }
        None
    }
}

fn read_item<T: DeserializeOwned>(line: &[u8]) -> Result<FollowItem<T>, ApiError> {
    match serde_json::from_slice(line) {
        Ok(StreamItem::Line(item)) => Ok(FollowItem::Line(item)),
        Ok(StreamItem::Host(note)) => Ok(FollowItem::Host(note)),
        Ok(StreamItem::Error(error)) => Err(error),
        Err(error) => Err(ApiError::cluster(format!("the agent sent an invalid line: {error}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn read(pieces: Vec<Result<Bytes, String>>) -> Vec<Result<String, String>> {
        let items = lines(decode_items::<String, _>(futures_util::stream::iter(pieces)));
        items.map(|item| item.map_err(|error| error.message)).collect().await
    }

    #[tokio::test]
    async fn lines_decode_across_any_chunk_boundary() {
        let mut bytes = encode_item(Ok(FollowItem::Line("a\nb"))).to_vec();
        bytes.extend_from_slice(&encode_item(Ok(FollowItem::Line("ü"))));
        let pieces = bytes.chunks(3).map(|piece| Ok(Bytes::copy_from_slice(piece))).collect();
        assert_eq!(read(pieces).await, [Ok("a\nb".to_owned()), Ok("ü".to_owned())]);
    }

    #[tokio::test]
    async fn stream_ends_after_an_error() {
        let sent = encode_item::<String>(Err(ApiError::user("no such stage")));
        let after = encode_item(Ok(FollowItem::Line("late")));
        let items = read(vec![Ok(sent), Ok(after.clone())]).await;
        assert_eq!(items, [Err("no such stage".to_owned())]);
        let items = read(vec![Err("reset".to_owned()), Ok(after)]).await;
        assert_eq!(items, [Err("the stream from the agent was interrupted: reset".to_owned())]);
    }

    #[tokio::test]
    async fn only_disconnects_are_resumable() {
        let broken = futures_util::stream::iter([Err("reset".to_owned())]);
        let items: Vec<_> = lines(decode_items::<String, _>(broken)).collect().await;
        assert!(items.iter().all(|item| item.as_ref().is_err_and(is_disconnect)), "{items:?}");
        assert!(is_disconnect(&ApiError::cluster(STOPPING)));
        assert!(!is_disconnect(&ApiError::cluster("another host sent a broken line")));
    }
}
