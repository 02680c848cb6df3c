//! Signs certificates with the cluster's own CA, and gets them from ACME CAs. Knows no agent and stores nothing.

pub mod account;
pub mod acme;
pub mod ca;
pub mod client;
pub mod constraints;
pub mod lego;
pub mod renewal;
pub mod x509;

#[cfg(test)]
mod tests;
