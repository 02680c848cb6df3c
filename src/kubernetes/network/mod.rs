//! Services, network policies, Ingresses and Gateway routes.

pub(crate) mod filters;
pub(crate) mod gateway;
pub(crate) mod policies;
pub(crate) mod references;
pub(crate) mod rename;
pub(crate) mod routes;
pub(crate) mod services;
