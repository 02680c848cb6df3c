//! The thread of a worker.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::mpsc;
use tokio::task::LocalSet;
use tokio::time::interval;

use crate::listen::{Accepted, serve_connections};
use crate::worker::{Shared, Worker};

/// Interval between cleanups of idle connections.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(1);

/// Serves connections until there are no more.
///
/// # Errors
///
/// If the thread cannot be set up.
pub(crate) fn run(
    shared: Arc<Shared>,
    accepted: mpsc::UnboundedReceiver<Accepted>,
) -> Result<(), String> {
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let worker = Rc::new(Worker::new(shared).map_err(|error| error.to_string())?);
    let tasks = LocalSet::new();
    tasks.spawn_local(clean_up(Rc::clone(&worker)));
    tasks.block_on(&runtime, serve_connections(worker, accepted));
    Ok(())
}

/// Closes old connections, and writes the log.
async fn clean_up(worker: Rc<Worker>) {
    let mut every = interval(CLEANUP_INTERVAL);
    loop {
        every.tick().await;
        worker.pool.prune(&worker.table().addresses());
        worker.log.flush();
    }
}
