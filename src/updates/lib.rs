//! Finds newer images in registries, and decides which ones to roll out. Only [`registry`] has I/O.
//!
//! Reading order: what runs ([`services`], [`lineage`], [`origin`]); what registries offer ([`checks`], [`listing`],
//! [`version`]); what a policy makes of that ([`policy`], [`groups`], [`databases`], [`vetting`]) and when
//! ([`rollout`]); what users see ([`report`]). [`source`] keeps the result when a Compose file is deployed again, and
//! [`store`] has what the cluster remembers.
//!
//! [`rehearsal`] builds the app that tries any update on a clone of the data.

pub mod checks;
pub mod databases;
pub mod groups;
pub mod lineage;
pub mod listing;
pub mod origin;
pub mod policy;
pub mod pulled;
pub mod registry;
pub mod rehearsal;
pub mod report;
pub mod rollout;
pub mod services;
pub mod settings;
pub mod source;
pub mod store;
pub mod version;
pub mod vetting;

#[cfg(test)]
mod tests;
