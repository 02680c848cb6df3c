//! The sites that the ingress serves, and their certificates.

pub mod certificates;
pub mod middlewares;
mod projects;
pub mod proxies;
pub mod sites;

pub use self::projects::member_apps;
