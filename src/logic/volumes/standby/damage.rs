//! Why a copy that a plan has chosen cannot take over without a user's consent.

use crate::host::operation::Failure;
use crate::view::ClusterView;
use crate::volumes::aside::{Reason, SetAsideVolume};
use crate::volumes::handover::awaits_takeover;
use crate::volumes::missing::forget_command;
use muster_model::{Liveness, Takeover};

/// What is wrong with the copy of a volume.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The copy or its disk is gone.
    #[error("its standby copy is missing")]
    Missing,
    /// The copy has this many fewer files than it should.
    #[error("its standby copy has lost {0} of its files")]
    Lost(u64),
    /// Somebody has edited, renamed or added files.
    #[error("files in its standby copy have changed in name, size or time")]
    Changed,
    /// The disk has an earlier state of the copy than the one that the plan has chosen.
    #[error("its standby copy has been rolled back")]
    RolledBack,
    /// The log of a database that was in sync is incomplete.
    #[error("commits of `{database}` are missing ({reason})")]
    Log {
        /// The [database](muster_model::database_name).
        database: String,
        /// What is wrong with the log.
        reason: String,
    },
}

impl Damage {
    /// Describes a copy that differs from its checksum, by the number of files that it should have and has.
    pub fn of_files(n_expected: u64, n_found: u64) -> Self {
        match n_expected.saturating_sub(n_found) {
            0 => Self::Changed,
            n_lost => Self::Lost(n_lost),
        }
    }

    /// Returns the failure of the volume's takeover by this host.
    pub fn failure(&self, view: &ClusterView<'_>, volume: &str) -> Failure {
        let remedy = match returned_original(view, volume) {
            Some((host, name)) => {
                format!("`{host}` is back with the original, so run `muster volume recover {name}`")
            }
            None => format!(
                "bring back the files or the old host, or continue with what is left: `{}`",
                forget_command(volume)
            ),
        };
        format!("`{volume}` cannot fail over: {self}; {remedy}").into()
    }
}

/// Returns the old host of a pending takeover and its local copy of the volume, if that host is back.
fn returned_original(view: &ClusterView<'_>, volume: &str) -> Option<(String, String)> {
    let takeover =
        view.plans.get(awaits_takeover(view, volume, view.me)?)?.takeovers.get(volume)?;
    let (original, at) = (volume.to_owned(), takeover.at);
    let name = SetAsideVolume { original, reason: Reason::Superseded, at }.name();
    let is_back =
        view.liveness(&takeover.from) == Liveness::Alive && view.has_volume(&takeover.from, &name);
    is_back.then(|| (view.host_name(&takeover.from), name))
}

/// Returns true if a user has accepted the damage to a volume's copy or a database's log for this takeover.
pub fn is_waived(view: &ClusterView<'_>, name: &str, takeover: &Takeover) -> bool {
    let waived = view.state.standbys_of(&takeover.host).and_then(|it| it.waived.get(name));
    waived == Some(&(takeover.number, takeover.at))
}
