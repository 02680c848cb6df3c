//! Bodies of responses. None is held in memory as a whole.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tower_http::compression::CompressionBody;

use crate::access::Entry;
use crate::pool::ActiveRequest;
use crate::request_body::BoxError;

/// Body of a response. The request is over when it is dropped.
pub(crate) struct ResponseBody {
    source: Source,
    /// Keeps the replica busy.
    _busy: Option<ActiveRequest>,
    /// The entry in the access log, which counts the bytes.
    pub(crate) entry: Option<Box<Entry>>,
}

enum Source {
    Text(Option<Bytes>),
    Replica(Incoming),
    Compressed(Pin<Box<CompressionBody<ResponseBody>>>),
}

impl ResponseBody {
    /// Returns a body of the ingress itself.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        let text = text.into();
        Self { source: Source::Text((!text.is_empty()).then_some(text)), _busy: None, entry: None }
    }

    /// Returns the body of a replica's response.
    pub(crate) fn replica(body: Incoming, busy: ActiveRequest) -> Self {
        Self { source: Source::Replica(body), _busy: Some(busy), entry: None }
    }

    pub(crate) fn compressed(body: CompressionBody<Self>) -> Self {
        Self { source: Source::Compressed(Box::pin(body)), _busy: None, entry: None }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let this = self.get_mut();
        let frame = match &mut this.source {
            Source::Text(text) => Poll::Ready(text.take().map(|text| Ok(Frame::data(text)))),
            Source::Replica(body) => Pin::new(body).poll_frame(context).map_err(BoxError::from),
            Source::Compressed(body) => body.as_mut().poll_frame(context),
        };
        if let (Poll::Ready(Some(Ok(frame))), Some(entry)) = (&frame, &mut this.entry) {
            entry.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        match &self.source {
            Source::Text(text) => text.is_none(),
            Source::Replica(body) => body.is_end_stream(),
            Source::Compressed(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Text(text) => SizeHint::with_exact(text.as_ref().map_or(0, Bytes::len) as u64),
            Source::Replica(body) => body.size_hint(),
            Source::Compressed(body) => body.size_hint(),
        }
    }
}
