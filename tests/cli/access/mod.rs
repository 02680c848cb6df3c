//! Roles, credentials and invalid requests.

mod bad_requests;
mod confined_git;
mod deploy_tokens;
mod egress;
pub(crate) mod operators;
pub(crate) mod projects;
mod reading;
mod state_key;
mod tokens;
mod viewers;
