//! Tasks that stay on the thread that starts them.

use std::future::Future;

use hyper::rt::Executor;
use tokio::task::spawn_local;

/// Starts tasks on the thread of a worker.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LocalExecutor;

impl LocalExecutor {
    pub(crate) fn spawn(self, task: impl Future<Output = ()> + 'static) {
        spawn_local(task);
    }
}

impl<F: Future + 'static> Executor<F> for LocalExecutor {
    fn execute(&self, task: F) {
        spawn_local(task);
    }
}
