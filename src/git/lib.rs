//! Deployment from Git, without the parts that need an agent.
//!
//! Reading order: what the cluster stores ([`records`], [`settings`]); what follows from it ([`steps`]) and how it is
//! shown ([`view`]); how Git is run ([`remote`], `server`, [`repository`]). [`monorepo`] turns folders into
//! apps, [`folders`] tracks the data that they share, and [`webhooks`] receives the news of a push.

pub mod folders;
mod hints;
pub mod monorepo;
pub mod poller_state;
mod quota;
pub mod records;
pub mod remote;
pub mod repository;
mod server;
pub mod settings;
pub mod steps;
pub mod view;
pub mod webhooks;
