//! Keeps members inside their project. Pure.
//!
//! - [`violations`] checks a member's revision. `escapes` lists what gives access to a host, `claims` what belongs to
//!   somebody else according to `owners`, and `harmless` everything else. Together they destructure the whole model, so
//!   a new field does not compile until it is in one of them.
//! - `locks` finds the services that members can only scale, restart and remove. [`sharing`] remembers their
//!   `locked_volumes`.
//! - [`requests`] checks everything other than a revision, and [`complete`] sets the fields that members do not choose.
//! - [`exposure`] decides which `labels` the proxies of other projects see.

mod claims;
pub mod complete;
mod escapes;
pub mod exposure;
mod harmless;
mod labels;
mod locked_volumes;
mod locks;
mod loopback;
mod names;
mod owners;
pub mod requests;
mod review;
pub mod roles;
pub mod sharing;
#[cfg(test)]
mod tests;

pub use self::review::{removal_advice, violations};
