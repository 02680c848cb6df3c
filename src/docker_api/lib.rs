//! Serves Docker's API to containers, with the replicas of all hosts (`x-docker-api`).
//!
//! A container keeps the socket that it starts with, so the server is a process that outlives the agent.
//!
//! - The agent starts the [`process`] and sends it catalogs through a [`Feeder`]. [`listeners`] survive its upgrades.
//! - The [`store`] has the replicas as [`render`] writes them, and turns their changes into [`events`].
//!   [`proxies`] adapts them to readers that ignore the health.
//! - [`routes`] decides what a request may do. [`reads`] combines the store with the answers of engines, which
//!   [`http`] and [`peers`] connect to.

mod events;
mod feeder;
mod http;
mod listeners;
mod paths;
pub mod peers;
mod process;
mod proxies;
mod query;
mod reads;
mod render;
mod routes;
mod store;
#[cfg(test)]
mod tests;

pub use self::feeder::Feeder;
pub use self::paths::Paths;
pub use self::process::run;
