//! `muster down`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::args::ProjectArgs;
use crate::deploy::lifecycle::{self, Change, existing};
use crate::deploy::load;
use crate::deploy::submit::{self, Wait, apply};
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show;
use crate::{Context, args};
use muster_api::{ClusterVolumes, SubmitRequest, VolumeView, edits};
use muster_logic::volumes::standby;
use muster_model::{AppName, Held, Revision, is_path_name};

/// Remove an app with its containers and networks
#[derive(Debug, clap::Args)]
pub(crate) struct DownArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Seconds until a process that does not stop is killed [default: `stop_grace_period`]
    #[arg(short = 't', value_name = "SECONDS", value_parser = lifecycle::parse_grace)]
    grace: Option<u32>,
    /// Also remove its volumes with their data
    #[arg(short = 'v', long)]
    volumes: bool,
    /// Do not wait for the result
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    dry_run: DryRun,
    /// Remove only the containers of these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Print more details
    // Has the id of the global option, because `-v` has another meaning here.
    #[arg(id = "verbose", long = "verbose", help_heading = "Global options")]
    _verbose: bool,
}

pub(crate) async fn run(args: DownArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let project = global.merge(args.project);
    let app = load::app_name(&project)?;
    let wait = Wait::from_flags(args.detach, args.timeout);
    if !args.services.is_empty() {
        if args.volumes {
            let message = "volumes can only be removed together with the app";
            return Err(CliError::user(message).hint("run `muster down -v` without services"));
        }
        let found = existing(&project, &args.services, context).await?;
        let Some(mut change) = found else { return Ok(Outcome::Done) };
        if args.dry_run.is_set() {
            return change.preview("down", context);
        }
        change.remove(args.grace);
        let command = format!("down {}", args.services.join(" "));
        let wait = wait.for_dialect(context.dialect);
        return change.apply(&command, "removed", wait, context).await;
    }
    if args.dry_run.is_set() {
        return preview(&app, args.volumes, context).await;
    }
    if args.grace.is_some() {
        match Change::of(&app, &[], context).await {
            Ok(mut change) => {
                change.hold(Held::Stopped, args.grace);
                // The JSON output is that of the removal.
                let text_only = context.without_json();
                change.apply("down", "stopped", Wait::Ready(args.timeout), &text_only).await?;
            }
            // The app is not running.
            Err(error) => context.printer.detail(&error.to_string()),
        }
    }
    remove(&app, args.volumes, wait, context).await
}

async fn preview(app: &AppName, volumes: bool, context: &Context) -> CliResult {
    let client = context.client();
    let Some(current) = if_found(client.revision(app).await)? else {
        return dry_run::finish(&[], context);
    };
    let removal = edits::removal(&current, volumes, args::now()).into();
    submit::print_plan(&client.plan(&removal, false).await?, context).map(|_| Outcome::Done)
}

/// Removes an app.
///
/// # Errors
///
/// If the agent does not respond, or the app is not removed in time.
pub(crate) async fn remove(
    app: &AppName,
    volumes: bool,
    wait: Wait,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let current = match client.revision(app).await {
        Ok(current) => current,
        Err(error) if error.is_not_found() => {
            context.printer.warn(&format!("no app `{app}` in this cluster; nothing to remove"));
            return Ok(Outcome::Done);
        }
        Err(error) => return Err(error.into()),
    };
    let (expected, kept) = (current.id().clone(), kept_volumes(&current));
    let revision = edits::removal(&current, volumes, args::now()).into();
    let preview = client.plan(&revision, false).await?;
    submit::show_plan(&preview, context)?;
    if kept > 0 && !volumes {
        let volumes = show::count(kept, "volume");
        context.printer.say(&format!("keeping {volumes}; remove volumes with `muster down -v`"));
    }
    let request = SubmitRequest::new(revision, Some(expected), "down");
    let start = Instant::now();
    let applied = apply(context, &client, request, wait).await?;
    if let (Wait::Ready(timeout), true) = (wait, volumes && applied.submitted.changed) {
        await_deletion(app, start + timeout, context).await?;
    }
    for warning in applied.app.iter().flat_map(|detail| &detail.warnings) {
        context.printer.warn(warning);
    }
    context.print_if_json(&applied)?;
    if wait == Wait::No {
        context.printer.say(&crate::deploy::failures::status_hint(app));
    } else if applied.submitted.changed {
        let time = show::elapsed(applied.elapsed);
        context.printer.say(&format!("removed app `{app}` after {time}"));
    } else {
        context.printer.say(&format!("app `{app}` was already removed"));
    }
    Ok(Outcome::Done)
}

/// Waits until the hosts have deleted the volumes of an app, and names the volumes that stay.
async fn await_deletion(
    app: &AppName,
    deadline: Instant,
    context: &Context,
) -> Result<(), CliError> {
    let client = context.client();
    let kept = match client.revision(app).await {
        Ok(removal) => removal.volumes.clone(),
        Err(error) if error.is_not_found() => BTreeMap::new(),
        Err(error) => return Err(error.into()),
    };
    let left = |all: &ClusterVolumes| -> Vec<(String, VolumeView)> {
        let all = all
            .hosts
            .iter()
            .flat_map(|volumes| volumes.volumes.iter().map(|view| (&volumes.host, view)));
        let ours = all.filter(|(_, VolumeView { volume, .. })| {
            volume.app.as_ref() == Some(app)
                && !kept.contains_key(&volume.name)
                && !is_path_name(&volume.name)
        });
        ours.map(|(host, view)| (host.clone(), view.clone())).collect()
    };
    let is_kept = |view: &VolumeView| {
        let original = view.volume.name.strip_suffix(standby::SUFFIX);
        let original = original.filter(|name| kept.contains_key(*name));
        view.needed().or(original.map(|name| format!("it may be the last copy of `{name}`")))
    };
    let is_done = |all: &ClusterVolumes| left(all).iter().all(|(_, view)| is_kept(view).is_some());
    let all = muster_volume_tasks::Api::Client(&client).poll_volumes(deadline, is_done).await?;
    for (host, view) in left(&all) {
        let name = &view.volume.name;
        let Some(reason) = is_kept(&view) else {
            return Err(CliError::user(format!("volume `{name}` is still on host `{host}`"))
                .hint(format!("remove it with `muster volume rm {name}`")));
        };
        context.printer.warn(&format!("volume `{name}` stays on host `{host}`: {reason}"));
    }
    for silent in &all.silent {
        let host = &silent.host;
        context.printer.warn(&format!(
            "host `{host}` is not responding; it will remove its volumes later, unless you run `muster up` \
             before it returns"
        ));
    }
    Ok(())
}

/// Returns the number of volumes that only `down -v` removes.
fn kept_volumes(revision: &Revision) -> usize {
    let kept = revision
        .volumes
        .iter()
        .filter(|(key, volume)| !volume.external && revision.folder_of_volume(key).is_none());
    kept.map(|(key, _)| revision.volume_names(key, 0, None).len()).sum()
}
