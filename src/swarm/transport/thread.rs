//! A dedicated thread for all work on the UDP socket.
//!
//! At tens of thousands of packets per second, one thread lets socket reads, decryption and delivery process packets in
//! batches. On several threads, these tasks would wake each other for every packet.

use std::future::Future;
use std::io;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Instant;

use quinn::{AsyncTimer, AsyncUdpSocket, TokioRuntime};
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The thread. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct PacketThread {
    handle: Handle,
    _end: DropGuard,
}

impl PacketThread {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let end = CancellationToken::new();
        let shutdown = end.clone();
        std::thread::Builder::new().name("packets".to_owned()).spawn(move || {
            runtime.block_on(shutdown.cancelled());
            runtime.shutdown_background();
        })?;
        Ok(Self { handle, _end: end.drop_guard() })
    }

    /// Returns the runtime handle for spawning tasks on the thread.
    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Returns a quinn runtime whose tasks, timers and sockets use the thread.
    pub(crate) fn runtime(&self) -> Arc<dyn quinn::Runtime> {
        Arc::new(ThreadRuntime(self.handle.clone()))
    }
}

#[derive(Debug)]
struct ThreadRuntime(Handle);

impl quinn::Runtime for ThreadRuntime {
    fn new_timer(&self, at: Instant) -> Pin<Box<dyn AsyncTimer>> {
        let _on = self.0.enter();
        TokioRuntime.new_timer(at)
    }

    fn spawn(&self, task: Pin<Box<dyn Future<Output = ()> + Send>>) {
        self.0.spawn(task);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        let _on = self.0.enter();
        #[cfg(target_os = "linux")]
        return Ok(Arc::new(super::udp::Socket::new(socket)?));
        #[cfg(not(target_os = "linux"))]
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> Instant {
        TokioRuntime.now()
    }
}
