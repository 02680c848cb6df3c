//! Decides about the backups in a repository. Pure: the agent runs restic, and `muster_logic::volumes::backups` finds the
//! volumes of each host.
//!
//! - Saving: [`definition`] and [`settings`] are what a backup contains besides data, [`duties`] says which host does
//!   what, and [`status`] sums up their reports.
//! - Keeping: [`history`] finds the points at which data was lost, and [`retention`] keeps what came before them.
//! - Restoring: [`catalog`] finds the backups of a cluster, [`recovery`] plans the return of an app, [`adapt`] and
//!   [`copy`] change its revision, and [`targets`] says where its data goes.
//! - [`restic`] has the input and the output of that program.

pub mod adapt;
pub mod catalog;
pub mod copy;
pub mod definition;
pub mod duties;
pub mod history;
pub mod recovery;
pub mod restic;
pub mod retention;
pub mod settings;
pub mod status;
pub mod targets;
#[cfg(test)]
mod testing;

use muster_api::Refusal;

const DAY: u64 = 86_400;

fn problem(message: String, hint: impl Into<String>) -> Refusal {
    Refusal { message, hint: Some(hint.into()), image: None }
}
