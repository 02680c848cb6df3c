//! Creates streams from futures with a sender, without spawning tasks: the future is polled and dropped with its
//! stream.

use std::future::Future;

use futures_util::stream;
use tokio::sync::mpsc;

use super::BoxStream;

/// One item is buffered while the next is produced. A larger buffer would only hide a slow reader.
const BUFFERED_ITEMS_MAX: usize = 1;

/// Returns a stream of the items received by a channel.
pub fn stream_of<T: Send + 'static>(inbox: mpsc::Receiver<T>) -> BoxStream<T> {
    Box::pin(stream::unfold(inbox, async |mut inbox| inbox.recv().await.map(|item| (item, inbox))))
}

/// Returns a stream of everything that `body` sends. It ends when `body` does.
pub fn generate<T, F>(body: impl FnOnce(mpsc::Sender<T>) -> F) -> BoxStream<T>
where
    T: Send + 'static,
    F: Future<Output = ()> + Send + 'static,
{
    let (sender, mut receiver) = mpsc::channel(BUFFERED_ITEMS_MAX);
    let mut running = Some(Box::pin(body(sender)));
    Box::pin(stream::poll_fn(move |context| {
        if let Some(future) = &mut running
            && future.as_mut().poll(context).is_ready()
        {
            running = None;
        }
        receiver.poll_recv(context)
    }))
}
