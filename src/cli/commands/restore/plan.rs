//! Shows the backups that a restore would use, and what speaks against them.

use crate::Context;
use crate::commands::backup::{short_id, size};
use crate::errors::CliError;
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{Refusal, RestoredVolume, VolumesRestored};
use muster_model::Snapshot;

/// Hint for a problem that has none of its own.
const PROBLEM_HINT: &str = "choose a backup with `--at`, or restore anyway with `--force`";

/// The columns of [`snapshot_cells`].
pub(super) const SNAPSHOT_COLUMNS: [Column<'_>; 4] =
    [Column::new("BACKUP"), Column::new("ID"), Column::new("SIZE"), Column::new("FILES")];

/// Describes a snapshot in a table.
pub(super) fn snapshot_cells(snapshot: &Snapshot) -> [String; 4] {
    let files = snapshot.files.map_or_else(|| "-".to_owned(), |files| files.to_string());
    [show::time(snapshot.at.0), short_id(&snapshot.id), size(snapshot.size), files]
}

/// Returns the name of a volume as the user knows it.
pub(super) fn name(volume: &RestoredVolume) -> String {
    show::backed_up_volume(&volume.volume, &volume.snapshot.apps)
}

/// Prints the table of a plan. The table is the result of a dry run, and otherwise a message.
pub(super) fn print_table(
    columns: &[Column<'_>],
    rows: &[Vec<String>],
    is_result: bool,
    context: &Context,
) -> Result<(), CliError> {
    if is_result {
        return context.printer.data(&show::table(columns, rows, printer::stdout_width()));
    }
    context.printer.say_lines(&show::table(columns, rows, printer::stderr_width()));
    Ok(())
}

/// Prints volumes with their hosts and snapshots, and then their alternatives.
pub(super) fn print_volumes(
    VolumesRestored { volumes, problems, .. }: &VolumesRestored,
    is_result: bool,
    context: &Context,
) -> Result<(), CliError> {
    let columns = [Column::new("VOLUME"), Column::new("HOST").optional(1)];
    let rows = volumes.iter().map(|one| {
        [name(one), one.host.clone()].into_iter().chain(snapshot_cells(&one.snapshot)).collect()
    });
    let rows: Vec<Vec<String>> = rows.collect();
    print_table(&[&columns[..], &SNAPSHOT_COLUMNS].concat(), &rows, is_result, context)?;
    let problems: Vec<&String> = problems.iter().map(|problem| &problem.message).collect();
    print_alternatives(&Vec::from_iter(volumes), &problems, context);
    Ok(())
}

/// Lists the earlier snapshots of volumes, and any doubts about the chosen snapshots that no `other` message has.
pub(super) fn print_alternatives(
    volumes: &[&RestoredVolume],
    other: &[&String],
    context: &Context,
) {
    let columns = [&[Column::new("VOLUME")][..], &SNAPSHOT_COLUMNS].concat();
    let rows = volumes.iter().flat_map(|one| {
        one.earlier.iter().map(|it| [name(one)].into_iter().chain(snapshot_cells(it)).collect())
    });
    if let Some(table) = show::table_if_any(&columns, rows, printer::stderr_width()) {
        context.printer.say_lines(&format!("\nearlier backups, for `--at`:\n{table}\n"));
    }
    for one in volumes {
        if let Some(doubt) = &one.doubt
            && !other.iter().any(|text| text.contains(doubt))
        {
            context.printer.warn(&format!("the backup of `{}` is doubtful: {doubt}", name(one)));
        }
    }
}

/// Prints a message, and wraps it on a terminal.
pub(super) fn print_note(text: &str, context: &Context) {
    let width = printer::stderr_width().map_or(usize::MAX, usize::from);
    context.printer.say_lines(show::wrap_text(text, "", "  ", width).trim_end());
}

/// Fails if a plan has problems. With `force`, only warns of them.
pub(super) fn check(problems: &[Refusal], force: bool, context: &Context) -> Result<(), CliError> {
    if force || problems.is_empty() {
        problems.iter().for_each(|problem| context.printer.warn(&problem.message));
        return Ok(());
    }
    let errors = problems.iter().map(|one| CliError::user(&one.message).hint_if(one.hint.as_ref()));
    Err(CliError::all(errors.collect()).hint(PROBLEM_HINT))
}

/// Says what happens to the current data of volumes. Returns false if there is none.
pub(super) fn announce_replaced<'v>(
    volumes: impl Iterator<Item = &'v RestoredVolume>,
    context: &Context,
) -> bool {
    let (kept, deleted): (Vec<_>, Vec<_>) =
        volumes.filter(|volume| volume.replaces).partition(|volume| volume.sets_aside);
    for one in &deleted {
        context.printer.say(&format!(
            "the current data of volume `{}` will be deleted, because host `{}` has an older version",
            one.volume, one.host
        ));
    }
    if !kept.is_empty() {
        let volumes = show::count(kept.len(), "volume");
        let message = format!(
            "the current data of {volumes} will be replaced, and kept as a local copy for 7 days"
        );
        context.printer.say(&message);
    }
    !kept.is_empty() || !deleted.is_empty()
}
