//! What `muster volume protect` says about PostgreSQL services with `sync`.

use std::time::Duration;

use crate::Context;
use crate::errors::CliError;
use crate::ui::show;
use muster_api::{DatabaseState, DatabaseSync, ProtectionPlan};

/// Time for a refusal to go away. The refusal may predate the command, for example one about a missing witness.
const REFUSAL_GRACE: Duration = Duration::from_secs(4);
/// Time for a session to begin once there is a copy.
const BEHIND_GRACE: Duration = Duration::from_secs(10);
/// Time for a server to start, and to connect to its standby.
const START_GRACE: Duration = Duration::from_secs(120);

/// Prints what `sync` means, and the current states.
pub(super) fn show_plan(plan: &ProtectionPlan, context: &Context) {
    if plan.sync {
        context.printer.say_lines(&format!(
            "with `--sync`, a failover loses no commit of PostgreSQL, but:\n  \
             - each commit waits until a second host has it\n  \
             - if that host fails, commits stall for up to {} s\n  \
             - other data, such as uploads, can be up to {} older than the database",
            DatabaseSync::STALL_SECONDS_MAX,
            show::age(plan.every),
        ));
    }
    for database in plan.databases.iter().filter(|database| !database.is_in_sync()) {
        context.printer.warn(&database.to_string());
    }
}

/// Returns a line for each service that the command is waiting for. At first, a reason may be from before the copy.
pub(super) fn progress(plan: &ProtectionPlan, stuck: Duration) -> impl Iterator<Item = String> {
    let unchecked =
        plan.unchecked.iter().map(|name| format!("checking whether `{name}` is PostgreSQL"));
    let pending = plan.databases.iter().filter(move |database| match database.state {
        DatabaseState::CatchingUp => true,
        DatabaseState::Behind => stuck >= BEHIND_GRACE,
        DatabaseState::InSync | DatabaseState::Declined => false,
    });
    unchecked.chain(pending.map(ToString::to_string))
}

/// Returns true while waiting may change the result. `stuck` is the time so far in which no copy was catching up.
pub(super) fn is_worth_waiting(plan: &ProtectionPlan, stuck: Duration) -> bool {
    let has = |state| plan.databases.iter().any(|database| database.state == state);
    if is_catching_up(plan) {
        true
    } else if has(DatabaseState::Behind) || !plan.unchecked.is_empty() {
        stuck < START_GRACE
    } else {
        (has(DatabaseState::Declined) || plan.databases.is_empty()) && stuck < REFUSAL_GRACE
    }
}

pub(super) fn is_catching_up(plan: &ProtectionPlan) -> bool {
    plan.databases.iter().any(|database| database.state == DatabaseState::CatchingUp)
}

/// Returns what keeps `--sync` from being a success.
pub(super) fn failures(plan: &ProtectionPlan) -> Vec<CliError> {
    let reduced = plan.databases.iter().filter(|database| !database.is_in_sync());
    let reduced = reduced.map(|it| CliError::user(it.to_string()).hint(it.remedy()));
    let unchecked = plan.unchecked.iter().map(|name| {
        CliError::user(format!("cannot tell whether `{name}` is PostgreSQL"))
            .hint("check that it is running, and run the command again")
    });
    let all = Vec::from_iter(reduced.chain(unchecked));
    if all.is_empty() && plan.databases.is_empty() {
        return vec![
            CliError::user("`--sync` protects nothing yet: no running service is PostgreSQL")
                .hint("deploy one, which then gets it, or turn it off with `--no-sync`"),
        ];
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_ends_unless_a_copy_is_catching_up() {
        use DatabaseState::{Behind, CatchingUp, Declined, InSync};
        for (states, n_unchecked, seconds) in [
            (&[InSync][..], 0, Some(0)),
            (&[], 0, Some(4)),
            (&[InSync, Declined], 0, Some(4)),
            (&[InSync], 1, Some(120)),
            (&[Declined, Behind], 0, Some(120)),
            (&[Declined, CatchingUp], 0, None),
        ] {
            let databases = states.iter().map(|state| DatabaseSync {
                app: "shop".into(),
                service: "db".into(),
                host: "h1".to_owned(),
                standby: None,
                state: *state,
                reason: None,
            });
            let (databases, unchecked) = (databases.collect(), vec![String::new(); n_unchecked]);
            let plan = ProtectionPlan { databases, unchecked, ..ProtectionPlan::default() };
            let end = (0..600).find(|stuck| !is_worth_waiting(&plan, Duration::from_secs(*stuck)));
            assert_eq!(end, seconds, "{states:?}");
            assert_eq!(failures(&plan).is_empty(), seconds == Some(0), "{states:?}");
        }
    }
}
