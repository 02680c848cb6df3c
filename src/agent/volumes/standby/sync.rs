//! Synchronous replication of PostgreSQL. [`muster_logic::volumes::standby::sync`] decides.
//!
//! `sender` runs the sessions of this host's servers, through the commands in `server`. `receiver` stores the logs of
//! other hosts. `relay` connects the two, and `task` starts them.

mod receiver;
mod relay;
mod scrub;
mod sender;
mod server;
pub(crate) mod shared;
pub(crate) mod task;
