//! The sites that the ingress serves, and their certificates.

pub mod certificates;
pub mod proxies;
pub mod sites;
