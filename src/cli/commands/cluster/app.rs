//! Restores single apps from a backup into a running cluster, like `muster rollback` from a file.

use std::time::Duration;

use crate::Context;
use crate::deploy::load;
use crate::deploy::submit::{self, Wait, apply};
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::DryRun;
use crate::ui::terminal;
use muster_api::SubmitRequest;
use muster_logic::state::backup::Contents;
use muster_model::{AppName, Backup, HostId, Origin, Revision, SealedRevision};

/// Timeout for an app to be up, the same as for `up`.
const READY_TIMEOUT: Duration = Duration::from_secs(600);

/// Submits the newest revision of each app in the backup.
///
/// # Errors
///
/// When an app is missing from the backup; nothing was changed then. When an app cannot run; the apps before it were
/// restored.
pub(super) async fn restore_apps(
    backup: &Backup,
    contents: &Contents,
    apps: &[AppName],
    yes: bool,
    dry_run: DryRun,
    context: &Context,
) -> CliResult {
    let found = apps.iter().map(|app| {
        contents.newest(app).ok_or_else(|| {
            CliError::user(format!("the backup has no app `{app}`"))
                .hint("use an app from the list above")
        })
    });
    let found: Vec<&SealedRevision> = found.collect::<Result<_, _>>()?;
    let client = context.client();
    let is_same = client.status().await?.cluster.as_ref() == Some(&backup.cluster);
    for old in found {
        let app = &old.app;
        let command = format!("cluster restore of revision {}", old.sequence);
        let revision = load::with_origin(load::edit_revision(old)?, &command);
        let revision = without_locations(revision);
        let revision = if is_same { revision } else { without_host(revision) };
        let revision = revision.into();
        let preview = client.plan(&revision, true).await?;
        if dry_run.is_set() {
            submit::print_plan(&preview, context)?;
            continue;
        }
        context
            .printer
            .say(&format!("restoring app `{app}` to revision {} of the backup", old.sequence));
        submit::show_plan(&preview, context)?;
        terminal::confirm(yes, &context.printer).await?;
        let request = SubmitRequest::new(revision, preview.from, command).retrying();
        let applied = apply(context, &client, request, Wait::Ready(READY_TIMEOUT)).await?;
        submit::finish(&applied, app.as_str(), context)?;
    }
    Ok(Outcome::Done)
}

/// Removes the locations of data, which may have moved since the backup.
fn without_locations(mut revision: Revision) -> Revision {
    let services = revision.deployments.values_mut();
    let jobs = revision.jobs.values_mut().map(|job| &mut job.deployment);
    for deployment in services.chain(jobs) {
        deployment.placement.data_host = None;
        deployment.placement.data_from = None;
        deployment.placement.replica_data.clear();
        deployment.placement.shared.clear();
    }
    revision
}

/// Removes the host of the files, which does not exist in another cluster.
fn without_host(revision: Revision) -> Revision {
    Revision { origin: Origin { host: HostId::from(""), ..revision.origin.clone() }, ..revision }
}
