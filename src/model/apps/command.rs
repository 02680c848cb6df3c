//! What the `command` of a revision means. Hosts of all versions store and exchange it as text, and only this file
//! parses that text.

/// First word of the command of an automatic update, in the history.
pub const AUTO_UPDATE_COMMAND: &str = "auto-update";
/// The [command](crate::Origin::command) of a revision that resets [`crate::BehindProxy`].
pub const SERVE_COMMAND: &str = "ingress serve";
/// Start of the command of a revision that comes from a backup.
pub const RESTORE_COMMAND: &str = "restore ";
/// End of that command while the app's data has not been restored yet.
pub const AWAITS_RESTORE_SUFFIX: &str = " (waiting for data)";
/// Command of revisions that only apply [`crate::Protection`] to an app.
pub const PROTECT_COMMAND: &str = "volume protect";
/// End of the command of a revision that undoes an update with a snapshot.
pub const AUTOMATIC_SUFFIX: &str = " (automatic)";
/// Command of the revisions of a rehearsal.
pub const REHEARSAL_COMMAND: &str = "up --rehearse";
/// Start of the command that moves data. The volume and the name of the target host follow.
pub const MOVE_COMMAND: &str = "volume mv ";
/// The command of the helper app that `muster migrate` deploys.
pub const MIGRATION_HELPER_COMMAND: &str = "migrate (helper)";

/// The commands that muster treats differently from others. An `Option<&str>` has the arguments, if there are any.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandKind<'a> {
    /// `up`, except for a rehearsal.
    Up(Option<&'a str>),
    /// `create`.
    Create(Option<&'a str>),
    /// `apply`.
    Apply(Option<&'a str>),
    /// A revision that is only previewed.
    Plan,
    /// `adopt`.
    Adopt,
    /// `run`, which adds a one-off job.
    Run,
    /// `down`.
    Down,
    /// A rollback.
    Rollback {
        /// The digits of the sequence that it restores.
        to: Option<&'a str>,
        /// Whether nothing follows these, such as a note about data.
        is_plain: bool,
        /// Whether muster has ordered it after a failed update.
        is_automatic: bool,
    },
    /// A restore from a backup.
    Restore {
        /// The command that continues it, while the app waits for its data.
        unfinished: Option<&'a str>,
    },
    /// `volume mv`.
    Move {
        /// Name of the volume or folder.
        volume: &'a str,
        /// Name of the target host.
        host: &'a str,
    },
    /// `volume protect`.
    Protect,
    /// Any other `volume` command.
    OtherVolume,
    /// `ingress serve`.
    Serve,
    /// `up --rehearse`.
    Rehearsal,
    /// An automatic update of images.
    AutoUpdate,
    /// The helper app of `migrate`.
    MigrationHelper,
    /// Any other command, such as `scale`.
    Other,
}

impl<'a> CommandKind<'a> {
    /// Classifies the text of a command.
    pub fn of(command: &'a str) -> Self {
        let (word, arguments) =
            command.split_once(' ').map_or((command, None), |(word, rest)| (word, Some(rest)));
        match (command, word) {
            (PROTECT_COMMAND, _) => Self::Protect,
            (SERVE_COMMAND, _) => Self::Serve,
            (REHEARSAL_COMMAND, _) => Self::Rehearsal,
            (MIGRATION_HELPER_COMMAND, _) => Self::MigrationHelper,
            ("adopt", _) => Self::Adopt,
            ("run", _) => Self::Run,
            ("down", _) => Self::Down,
            (_, "up") => Self::Up(arguments),
            (_, "create") => Self::Create(arguments),
            (_, "apply") => Self::Apply(arguments),
            (_, "plan") => Self::Plan,
            (_, "volume") if arguments.is_some() => Self::volume(command),
            _ if command.starts_with("rollback") => Self::rollback(command),
            _ if command.starts_with(AUTO_UPDATE_COMMAND) => Self::AutoUpdate,
            _ if command.starts_with(RESTORE_COMMAND) => {
                let unfinished = command.strip_suffix(AWAITS_RESTORE_SUFFIX);
                Self::Restore {
                    unfinished: unfinished.filter(|it| it.starts_with(RESTORE_COMMAND)),
                }
            }
            _ => Self::Other,
        }
    }

    fn volume(command: &'a str) -> Self {
        let order = command.strip_prefix(MOVE_COMMAND).and_then(|rest| rest.rsplit_once(' '));
        order.map_or(Self::OtherVolume, |(volume, host)| Self::Move { volume, host })
    }

    fn rollback(command: &'a str) -> Self {
        let rest = command.strip_prefix("rollback to ");
        let to = rest.and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
        Self::Rollback {
            to,
            is_plain: to == rest,
            is_automatic: command.ends_with(AUTOMATIC_SUFFIX),
        }
    }

    /// Returns the volume and the target host of a move.
    pub fn moved(self) -> Option<(&'a str, &'a str)> {
        let Self::Move { volume, host } = self else { return None };
        Some((volume, host))
    }

    /// Returns true for a restore, whether or not it is complete.
    pub fn is_restore(self) -> bool {
        matches!(self, Self::Restore { .. })
    }

    /// Returns true for a rollback that muster has ordered.
    pub fn is_automatic_rollback(self) -> bool {
        matches!(self, Self::Rollback { is_automatic: true, .. })
    }

    /// Returns true for all `volume` commands.
    pub fn is_about_volumes(self) -> bool {
        matches!(self, Self::Move { .. } | Self::Protect | Self::OtherVolume)
    }

    /// Returns true if the command may continue without the data of a removed host.
    pub fn may_discard_lost_data(self) -> bool {
        matches!(self, Self::Up(None) | Self::Down)
    }
}

#[cfg(test)]
mod tests {
    use super::CommandKind::{self, *};

    #[test]
    fn stored_commands_keep_their_meaning() {
        let rollback = |is_plain, is_automatic| Rollback { to: Some("12"), is_plain, is_automatic };
        for (command, kind) in [
            ("up", Up(None)),
            ("up --rehearse", Rehearsal),
            ("update", Other),
            ("apply apps/", Apply(Some("apps/"))),
            ("run", Run),
            ("rollback to 12", rollback(true, false)),
            ("rollback to 12 with data", rollback(false, false)),
            ("rollback to 12 (automatic)", rollback(false, true)),
            ("restore shop", Restore { unfinished: None }),
            ("restore shop (waiting for data)", Restore { unfinished: Some("restore shop") }),
            ("volume mv /srv/my data h2", Move { volume: "/srv/my data", host: "h2" }),
            ("volume protect", Protect),
            ("volume rm data", OtherVolume),
            ("ingress serve", Serve),
            ("auto-update web", AutoUpdate),
            ("migrate (helper)", MigrationHelper),
            ("", Other),
        ] {
            assert_eq!(CommandKind::of(command), kind, "{command}");
        }
    }
}
