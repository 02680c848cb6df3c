//! The algorithms of all TLS connections.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

/// Returns the provider for a TLS configuration.
#[expect(deprecated, reason = "ring lacks post-quantum key exchange, but is our only provider")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
