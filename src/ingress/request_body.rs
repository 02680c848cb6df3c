//! Bodies of requests on their way to replicas. None is held in memory as a whole.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};

pub(crate) type BoxError = Box<dyn Error + Send + Sync>;

/// Body of a request on its way to a replica.
#[derive(Debug, Default)]
pub(crate) enum RequestBody {
    /// No body.
    #[default]
    Empty,
    /// The body that the client sends, with the number of bytes that it may still have.
    Stream(Incoming, u64),
}

/// The body of a request is larger than the site allows.
#[derive(Debug, thiserror::Error)]
#[error("the body is too large")]
pub(crate) struct TooLarge;

impl RequestBody {
    /// Limits the body of a request.
    pub(crate) fn new(body: Incoming, max: Option<u64>) -> Self {
        if body.is_end_stream() { Self::Empty } else { Self::Stream(body, max.unwrap_or(u64::MAX)) }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let Self::Stream(body, left) = self.get_mut() else { return Poll::Ready(None) };
        let frame = Pin::new(body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &frame
            && let Some(data) = frame.data_ref()
        {
            match left.checked_sub(data.len() as u64) {
                Some(rest) => *left = rest,
                None => return Poll::Ready(Some(Err(TooLarge.into()))),
            }
        }
        frame.map_err(BoxError::from)
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Empty => true,
            Self::Stream(body, _) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Empty => SizeHint::with_exact(0),
            Self::Stream(body, _) => body.size_hint(),
        }
    }
}
