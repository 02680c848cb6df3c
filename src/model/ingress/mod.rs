//! Ingress routes, sites and certificates.

pub(crate) mod certificate;
pub(crate) mod proxy_rule;
pub(crate) mod route;
pub(crate) mod site;
