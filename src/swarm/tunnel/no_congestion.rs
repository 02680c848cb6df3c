//! Disables QUIC congestion control for tunnels. TCP inside the tunnel already does its own, and nested control loops
//! slow each other down.

use std::any::Any;
use std::sync::Arc;
use std::time::Instant;

use quinn::congestion::{Controller, ControllerFactory};

/// Maximum number of unacknowledged bytes: 10 Gbit/s at 25 ms round-trip time. Above it, the peer is considered
/// unreachable, and packets wait.
const WINDOW: u64 = 32 * 1024 * 1024;

/// Disables congestion control: allows up to [`WINDOW`] unacknowledged bytes at any rate.
#[derive(Debug, Clone)]
pub(crate) struct NoCongestionControl;

impl ControllerFactory for NoCongestionControl {
    fn build(self: Arc<Self>, _: Instant, _: u16) -> Box<dyn Controller> {
        Box::new(Self)
    }
}

impl Controller for NoCongestionControl {
    fn on_congestion_event(&mut self, _: Instant, _: Instant, _: bool, _: u64) {}

    fn on_mtu_update(&mut self, _: u16) {}

    fn window(&self) -> u64 {
        WINDOW
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        WINDOW
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
