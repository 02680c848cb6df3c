//! Moves, backups and restores of volumes, as sequences of API calls. The command line takes these steps through its
//! client; an agent takes the same ones as [`Tasks`] for the dashboard. Touches no disk.

mod api;
pub mod backups;
mod move_set;
pub mod moves;
mod runner;
mod tasks;

pub use self::api::Api;
pub use self::runner::{preview_move, start};
pub use self::tasks::Tasks;
