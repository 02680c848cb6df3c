//! Sign-in through an OpenID Connect provider: the authorization code flow with PKCE. Knows no cluster.
//!
//! Nothing is kept between the two steps. The browser holds the verifier, so any host can finish a login, and each login
//! fetches the provider's current keys.

mod flow;
mod transport;

pub use self::flow::{Identity, Login, OidcError, Provider};
