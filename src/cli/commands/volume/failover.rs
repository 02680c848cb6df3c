//! `muster volume failover`.

use std::collections::BTreeSet;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::{show, terminal};
use muster_api::client::{Client, ClientError};
use muster_api::{PromoteVolume, Protect, ProtectedSet, VolumePromoted};
use muster_logic::volumes::aside;
use muster_model::{Intent, Liveness, is_path_name};

/// Continue with the standby copies after a host or disk has failed
///
/// The services start on the host with the standby copy. Changes since the last update of that copy are only on the
/// failed disk. If the disk returns, its data becomes a local copy, which `muster volume recover` can put back.
#[derive(Debug, clap::Args)]
pub(super) struct FailoverArgs {
    /// Only show what would be lost
    #[arg(long)]
    pub(super) dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
    /// Name or path, as `muster volume ls` shows it; or an app or a failed host, for all of its data
    #[arg(value_parser = super::data_name)]
    pub(super) volume: String,
    /// Host with the standby copy [default: the one that is in sync, or has the newest intact copy]
    pub(super) host: Option<String>,
}

/// The previews of the failovers, and why other data of the same app or host cannot fail over.
#[derive(Default)]
struct Selection {
    found: Vec<VolumePromoted>,
    refused: Vec<CliError>,
    /// Whether an app or a host was named. Its JSON is a list.
    is_list: bool,
}

pub(super) async fn run(args: FailoverArgs, project: &ProjectArgs, context: &Context) -> CliResult {
    if aside::split(&args.volume).is_some() {
        let name = &args.volume;
        return Err(CliError::user(format!("`{name}` is a local copy, not a standby copy"))
            .hint(format!("put it back with `muster volume recover {name}`")));
    }
    fail_over(args, project, context).await
}

/// Like [`run`], but takes any name for that of a volume.
pub(super) async fn fail_over(
    args: FailoverArgs,
    project: &ProjectArgs,
    context: &Context,
) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let volume = match is_app_or_host(&args.volume, &context.client()).await {
        true => args.volume,
        false => super::resolve(args.volume, project, context).await?,
    };
    let preview = PromoteVolume { volume, host: args.host, dry_run: true };
    let Selection { found, mut refused, is_list } = select(&preview, &context.client()).await?;
    let print_json = |all: &[VolumePromoted]| match all {
        [one] if !is_list => context.print_if_json(one),
        all => context.print_if_json(&all),
    };
    if args.dry_run {
        print_json(&found)?;
        let mut shown = found.iter().filter(|_| !context.json);
        shown.try_for_each(|one| context.printer.prose(&describe(one)))?;
        return outcome(refused);
    }
    if found.is_empty() {
        return outcome(refused);
    }
    found.iter().for_each(|one| context.printer.say(&describe(one)));
    if !refused.is_empty() {
        let sets = show::count(refused.len(), "other set");
        context.printer.warn(&format!("{sets} of volumes cannot fail over, and will keep waiting"));
    }
    for from in BTreeSet::from_iter(found.iter().map(|one| &one.from)) {
        context.printer.say(&format!(
            "later changes may only be on host `{from}`; make sure that it is off, or cut off from all clients"
        ));
    }
    terminal::confirm(args.yes, &context.printer).await?;
    context
        .set_interrupt_hint("the volume may already be active on the other host; run `muster ps`");
    let mut promoted = Vec::new();
    for one in &found {
        // Use the copy that was shown, even if another one is newer by now.
        let (volume, host) = (one.volume.clone(), Some(one.host.clone()));
        let request = PromoteVolume { volume, host, dry_run: false };
        match context.client().promote_volume(&request).await.map_err(CliError::from) {
            Ok(one) => promoted.push(one),
            Err(error) if is_list => refused.push(error),
            Err(error) => return Err(error),
        }
    }
    print_json(&promoted)?;
    for VolumePromoted { app, other_apps, host, .. } in &promoted {
        let apps = [app].into_iter().chain(other_apps);
        let subject = match is_list {
            true => format!("the data of {}", show::quoted_list(apps)),
            false => "the volume".to_owned(),
        };
        context.printer.say(&format!("{subject} is failing over to host `{host}`"));
    }
    for one in &promoted {
        for app in [&one.app].into_iter().chain(&one.other_apps) {
            if is_down_app(app.as_str(), &context.client()).await {
                continue;
            }
            if *app != one.app {
                args.wait.announce_other_app(app, context);
            }
            let volumes = one.volumes.iter().map(|volume| (volume, &one.host));
            let from = Some(one.from.as_str());
            refused.extend(args.wait.until_running(app, volumes, from, context).await.err());
        }
    }
    if refused.is_empty() {
        args.wait.until_failed_over(&promoted, context).await?;
    }
    outcome(refused)
}

/// A file may also use such a name for a volume, which then needs its Docker name.
async fn is_app_or_host(name: &str, client: &Client) -> bool {
    let (apps, hosts) = tokio::join!(client.apps(), client.nodes());
    apps.iter().flatten().any(|summary| summary.app.as_str() == name)
        || hosts.iter().flatten().any(|host| host.name == name)
}

async fn is_down_app(name: &str, client: &Client) -> bool {
    !is_path_name(name)
        && client.revision(&name.into()).await.is_ok_and(|app| app.intent == Intent::Remove)
}

/// Previews the failover of a volume, or else those of the app or host with that name.
async fn select(preview: &PromoteVolume, client: &Client) -> Result<Selection, CliError> {
    let error = match client.promote_volume(preview).await {
        Ok(found) => return Ok(Selection { found: vec![found], ..Selection::default() }),
        Err(error @ ClientError::Refused(_)) => error,
        Err(error) => return Err(error.into()),
    };
    let name = &preview.volume;
    // Older agents cannot list the sets.
    let Ok(plan) = client.protect(&Protect { dry_run: true, ..Protect::default() }).await else {
        return Err(error.into());
    };
    let all = client.volumes().await?;
    let has_app = |set: &ProtectedSet| set.apps.iter().any(|app| app.as_str() == name);
    let sets = Vec::from_iter(plan.sets.iter().filter(|set| has_app(set) || set.host == *name));
    let stranded = all.stranded.iter();
    let stranded = Vec::from_iter(
        stranded.filter(|set| set.host == *name || set.apps.iter().any(|app| app.as_str() == name)),
    );
    let is_unknown = sets.is_empty() && stranded.is_empty();
    if is_unknown && is_down_app(name, client).await {
        let message = format!("app `{name}` is down, and has no standby copy from a failed host");
        return Err(CliError::user(message).hint("run `muster volume ls` to see all copies"));
    }
    if is_unknown || plan.sets.iter().flat_map(|set| &set.data).any(|it| it.name == *name) {
        return Err(error.into());
    }
    if !sets.iter().all(|set| has_app(set)) && !sets.iter().all(|set| set.host == *name) {
        return Err(CliError::user(format!("`{name}` is both an app and a host"))
            .hint("name a volume, as `muster volume ls` shows it"));
    }
    let (nodes, mut selection) =
        (client.nodes().await?, Selection { is_list: true, ..Selection::default() });
    for volume in stranded.iter().filter_map(|set| set.volumes.first()) {
        let request = PromoteVolume { volume: volume.clone(), ..preview.clone() };
        match client.promote_volume(&request).await {
            Ok(found) => selection.found.push(found),
            Err(error) => selection.refused.push(error.into()),
        }
    }
    for set in sets {
        let mut data = set.data.iter().filter(|data| data.included != Some(false));
        let Some(first) = data.clone().next() else { continue };
        let is_dead = nodes.iter().any(|it| it.name == set.host && it.liveness != Liveness::Alive);
        let listed = all.hosts.iter().filter(|it| it.host == set.host).flat_map(|it| &it.volumes);
        // Data in use only has a description if it is missing.
        let missing = Vec::from_iter(listed.filter(|view| view.about.is_some()));
        let has_failed =
            is_dead || data.any(|data| missing.iter().any(|view| view.volume.name == data.name));
        let request = PromoteVolume { volume: first.name.clone(), ..preview.clone() };
        match client.promote_volume(&request).await {
            Ok(found) => selection.found.push(found),
            Err(error) if has_failed => selection.refused.push(error.into()),
            Err(ClientError::Refused(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    if selection.found.is_empty() && selection.refused.is_empty() {
        return Err(CliError::user(format!("no data of `{name}` is on a failed host or disk"))
            .hint(
                "if a failover has already begun, `muster ps` says what it waits for; otherwise, move data with \
                 `muster volume mv`, or with `muster host drain --with-volumes`",
            ));
    }
    Ok(selection)
}

fn describe(found: &VolumePromoted) -> String {
    let (time, age) = (show::time(found.copied), show::age(found.age_seconds));
    let (names, host) = (show::volumes_of(&found.app, &found.volumes), &found.host);
    let mut text = format!(
        "{names} will continue on host `{host}` with the copy from {time}, which is {age} old"
    );
    if found.damaged {
        text += "; that copy is damaged, so the services will wait, and `muster ps` will list your options";
    } else if found.in_sync.is_empty() {
        text += "; all later writes and commits are left behind";
    } else {
        let names = show::quoted_list(&found.in_sync);
        text += &format!(
            "; the copy of {names} is in sync and loses no commit, but any other data is up to {age} older"
        );
    }
    text
}

fn outcome(errors: Vec<CliError>) -> CliResult {
    if errors.is_empty() { Ok(Outcome::Done) } else { Err(CliError::all(errors)) }
}
