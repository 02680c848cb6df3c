//! `muster volume mv`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::move_set::{MoveSet, MovedVolume};
use crate::deploy::follow::Until;
use crate::deploy::load;
use crate::deploy::submit::{self, ApplyOutput, apply_until};
use crate::deploy::volume_users::WaitArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show;
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{
    Advice, ClusterVolumes, CopyVolume, MovePlan, Node, PlanMove, SubmitRequest, did_you_mean,
};
use muster_logic::volumes::moves;
use muster_logic::volumes::protection::is_host_path;
use muster_model::{AppName, Revision, ServiceName, is_path_name};

/// Move a volume or folder and the services that mount it to another host
///
/// A volume that belongs to one replica, such as `data-2`, moves with that replica.
///
/// The services keep running while most of the data is copied. They are then stopped, the remaining
/// changes are copied, and they start on the new host. The old copy stays where it is. To cancel a
/// move, press Ctrl-C before the services stop, or move the volume back afterwards.
#[derive(Debug, clap::Args)]
pub(crate) struct MoveArgs {
    /// Replace an unused copy of the volume on the new host, which is set aside for 7 days
    #[arg(long)]
    pub(crate) replace: bool,
    /// Maximum time to wait until the services run on the new host
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = args::duration)]
    pub(crate) timeout: Duration,
    /// Name or path, as `muster volume ls` shows it
    #[arg(value_parser = super::data_name)]
    pub(crate) volume: String,
    /// Name or id of the new host
    pub(crate) host: String,
}

/// Once a pass has copied less than this, the services can be stopped, because little is left to copy.
const CUTOVER_BYTES: u64 = 64_000_000;
/// Maximum number of passes while the services run. More do not help if services write faster than the network.
const PASSES_MAX: usize = 5;

pub(super) async fn run(args: MoveArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let (app, applied) = move_volume(&args, &context.client(), context).await?;
    submit::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}

/// Moves a volume and the services that mount it. Returns their app and its update.
///
/// # Errors
///
/// If the volume or a service cannot move, or the services do not run on the new host in time.
pub(crate) async fn move_volume(
    args: &MoveArgs,
    client: &Client,
    context: &Context,
) -> Result<(AppName, ApplyOutput), CliError> {
    let (all, nodes) = (client.volumes().await?, client.nodes().await?);
    let find = |name: &str| nodes.iter().find(|node| node.name == name || node.id.as_str() == name);
    let to = find(&args.host).ok_or_else(|| {
        let known = nodes.iter().map(|node| node.name.as_str());
        CliError::user(format!("there is no host `{}`", args.host)).hint(did_you_mean(
            &args.host,
            known,
            "run `muster nodes` to see all hosts",
        ))
    })?;
    let MovePlan { revision, apps, from, .. } = plan(&args.volume, &all, client).await?;
    let app = revision.app.clone();
    let from = find(&from).ok_or_else(|| CliError::user(format!("host `{from}` has left")))?;

    let moved = MoveSet::for_volume(&revision, &args.volume)?;
    let is_anonymous =
        |service: &&ServiceName| has_own_data(&all, &revision, service, moved.replica);
    if let Some(service) = moved.services.iter().find(is_anonymous) {
        let message = format!("service `{service}` also has data in an anonymous volume");
        return Err(CliError::user(message).hint("add a named volume for its path to the file"));
    }
    let behind = moved
        .services
        .iter()
        .filter_map(|service| revision.deployment(service))
        .flat_map(|one| &one.placement.per_host);
    for path in behind.filter(|path| !is_host_path(path)).collect::<BTreeSet<_>>() {
        context.printer.warn(&format!("`{path}` is excluded, and stays on host `{}`", from.name));
    }
    if from.id == to.id {
        context.printer.say(&format!("`{}` is already on host `{}`", args.volume, to.name));
    } else {
        copy(&moved.volumes, (&app, from, to), args.replace, client, context).await?;
    }
    // The app may have changed during the copy, and the move must not undo that.
    let revision = plan(&args.volume, &all, client).await?.revision;
    if MoveSet::for_volume(&revision, &args.volume)? != moved {
        return Err(CliError::user(format!("the volumes of app `{app}` changed during the copy"))
            .hint("run the command again"));
    }
    let names = moved.volumes.iter().filter_map(|MovedVolume { key, name }| {
        name.clone().or_else(|| Some(revision.volumes.get(key)?.name.clone()))
    });
    let names: Vec<String> = names.collect();
    let command = format!("{}{} {}", moves::COMMAND_PREFIX, args.volume, to.name);
    let mut ordered = load::with_origin(load::edit_revision(&revision)?, &command);
    moves::order(&mut ordered, &revision, &args.volume, &from.id, &to.id);
    let revision = ordered.into();
    let preview = client.plan(&revision, true).await?;
    submit::show_plan(&preview, context)?;
    let request = SubmitRequest::new(revision, preview.from, command);
    let deadline = Instant::now() + args.timeout;
    let applied =
        apply_until(context, client, request, Some((Until::Settled, args.timeout))).await?;
    // Without a running service, there was nothing else to wait for.
    let has_arrived = |all: &ClusterVolumes| names.iter().all(|name| is_on(all, name, &to.name));
    let has_ended = |all: &ClusterVolumes| has_arrived(all) || !is_moving(all, &names);
    let all = super::poll(client, deadline, has_ended).await?;
    if !has_arrived(&all) {
        let volume = &args.volume;
        return Err(match owner(&all, volume).ok().filter(|_| !is_moving(&all, &names)) {
            Some((_, host)) => {
                CliError::user(format!("another command has moved `{volume}` to host `{host}`"))
                    .hint(format!(
                        "move it from there with `muster volume mv --replace {volume} {}`",
                        to.name
                    ))
            }
            None => CliError::user(format!("`{volume}` is not complete on host `{}` yet", to.name))
                .hint("the move is still running; check it with `muster volume ls`"),
        });
    }
    for other in apps.iter().filter(|other| **other != app && from.id != to.id) {
        let arrived = names.iter().map(|name| (name, &to.name));
        WaitArgs::for_at_most(args.timeout)
            .until_running(other, arrived, Some(&from.name), context)
            .await?;
    }
    if from.id != to.id && is_path_name(&args.volume) {
        // Hosts bring their folders up to date before they list them.
        client.volumes().await?;
        context.printer.say(&format!(
            "host `{}` keeps the old copy as `{}.old-…` until you remove it",
            from.name, args.volume
        ));
    } else if from.id != to.id {
        context.printer.say(&format!(
            "the old copy stays on host `{0}`; remove it with `muster volume rm --host {0} {1}`",
            from.name, args.volume
        ));
    }
    Ok((app, applied))
}

/// Returns what moves together with a volume or path.
async fn plan(name: &str, all: &ClusterVolumes, client: &Client) -> Result<MovePlan, CliError> {
    match client.plan_move(&PlanMove { name: name.to_owned() }).await {
        Ok(Some(MovePlan { refusal: Some(Advice { message, hint }), .. })) => {
            Err(CliError::user(format!("cannot move `{name}`: {message}"))
                .hint(hint.unwrap_or_default()))
        }
        Ok(Some(plan)) => Ok(plan),
        // Older agents only move the named volumes of one app.
        Ok(None) | Err(_) => {
            let (app, from) = owner(all, name)?;
            Ok(MovePlan {
                revision: client.revision(&app).await?,
                apps: [app].into(),
                from,
                refusal: None,
            })
        }
    }
}

/// Returns true if a host has the current copy of a volume, and all of it.
fn is_on(all: &ClusterVolumes, name: &str, host: &str) -> bool {
    let volumes = all.hosts.iter().filter(|one| one.host == host).flat_map(|one| &one.volumes);
    let find = |name: &str| volumes.clone().find(|view| view.volume.name == name);
    find(name).is_some_and(|view| view.used_on.is_none()) && find(&moves::incoming(name)).is_none()
}

/// Returns true if a host has an incomplete copy of one of these volumes, or may have one.
fn is_moving(all: &ClusterVolumes, names: &[String]) -> bool {
    let views = all.hosts.iter().flat_map(|host| &host.volumes);
    let mut copies = views.filter_map(|view| moves::destination(&view.volume.name));
    !all.silent.is_empty() || copies.any(|name| names.iter().any(|one| one == name))
}

/// Returns true if containers of a service, or one of its replicas, use volumes that are not in the Compose file.
fn has_own_data(
    all: &ClusterVolumes,
    revision: &Revision,
    service: &ServiceName,
    replica: Option<u32>,
) -> bool {
    let container_name =
        revision.deployment(service).and_then(|deployment| deployment.container_name.as_ref());
    let prefix = format!("{}-{service}-", revision.app);
    // The number may be followed by a generation.
    let is_asked = |number: &str| {
        let number = number.split_once('.').map_or(number, |(number, _)| number);
        replica.is_none_or(|index| number == index.to_string())
    };
    let is_its = |container: &String| {
        container_name == Some(container) || container.strip_prefix(&prefix).is_some_and(is_asked)
    };
    all.hosts.iter().flat_map(|host| &host.volumes).any(|view| {
        let is_own = view.volume.app.as_ref() == Some(&revision.app)
            && view.apps.is_empty()
            && !revision.data.managed.contains_key(&view.volume.name);
        is_own && view.volume.containers.iter().any(is_its)
    })
}

/// Returns the app that uses a volume, and the host with its data.
fn owner(all: &ClusterVolumes, name: &str) -> Result<(AppName, String), CliError> {
    let found = all.hosts.iter().flat_map(|host| {
        let named = host.volumes.iter().filter(|view| view.volume.name == name);
        named.map(|view| (&host.host, view))
    });
    let found: Vec<_> = found.collect();
    if found.is_empty() {
        let known = all.hosts.iter().flat_map(|host| &host.volumes);
        let known = known.map(|view| view.volume.name.as_str());
        return Err(CliError::user(format!("no host has volume `{name}`")).hint(did_you_mean(
            name,
            known,
            "run `muster volume ls` to see all volumes",
        )));
    }
    let used = found.iter().find(|(_, view)| view.used_on.is_none() && !view.apps.is_empty());
    let Some((host, view)) = used else {
        return Err(CliError::user(format!("no app uses volume `{name}`"))
            .hint("start its app with `muster up` first"));
    };
    match view.apps.iter().collect::<Vec<_>>()[..] {
        [app] => Ok((app.clone(), (*host).clone())),
        ref apps => {
            let apps: Vec<String> = apps.iter().map(|app| format!("`{app}`")).collect();
            Err(CliError::user(format!("several apps use volume `{name}`: {}", apps.join(", ")))
                .hint("run `muster down` for all but the one that created it, and start them again after the move"))
        }
    }
}

/// Copies volumes while their services run, until few changes are left.
async fn copy(
    volumes: &[MovedVolume],
    (app, from, to): (&AppName, &Node, &Node),
    replace: bool,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let names: Vec<String> =
        volumes.iter().map(|volume| format!("`{}`", volume.display_name())).collect();
    context.printer.say(&format!(
        "copying {} from host `{}` to `{}`; the services keep running",
        names.join(", "),
        from.name,
        to.name
    ));
    for _ in 0..PASSES_MAX {
        let (start, mut size, mut sent) = (Instant::now(), 0, 0);
        for MovedVolume { key, name } in volumes {
            let request = CopyVolume {
                app: app.clone(),
                key: key.clone(),
                name: name.clone(),
                from: from.id.clone(),
                to: to.id.clone(),
                replace,
            };
            let copied = client.copy_volume(&request).await.map_err(|error| {
                let error = CliError::from(error);
                let exists = !replace && error.to_string().contains("already has a volume");
                if exists {
                    error.hint(format!(
                        "`muster volume mv --replace` sets the copy on host `{}` aside",
                        to.name
                    ))
                } else {
                    error
                }
            })?;
            size += copied.size;
            sent += copied.sent;
        }
        context.printer.say(&format!(
            "copied {} of {} in {}",
            show::decimal_bytes(sent),
            show::decimal_bytes(size),
            show::elapsed(start.elapsed())
        ));
        if sent < CUTOVER_BYTES {
            break;
        }
    }
    Ok(())
}
