//! `muster volume rm` and `muster volume prune`.

use std::collections::BTreeSet;

use super::names::{data_name, is_copy, is_helper, resolve};
use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::{printer, show, terminal};
use muster_api::{ClusterVolumes, RemoveVolumes, RemovedVolume, VolumesRemoved};
use muster_model::{LocalVolume, is_path_name};

/// Remove local copies, and volumes that no app needs
///
/// A name without a host removes that volume from all hosts. `HOST:VOLUME` only removes the copy on one.
#[derive(Debug, clap::Args)]
pub(super) struct RemoveArgs {
    /// Only remove the copy on this host
    #[arg(long)]
    host: Option<String>,
    #[command(flatten)]
    options: Options,
    /// Names, as `muster volume ls` shows them
    #[arg(value_name = "VOLUME", required = true)]
    volumes: Vec<String>,
}

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// Only show what would be removed
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(short = 'y', long, visible_short_alias = 'f', visible_alias = "force")]
    yes: bool,
}

pub(super) async fn run(args: RemoveArgs, project: &ProjectArgs, context: &Context) -> CliResult {
    let (mut hosts, mut names) = (BTreeSet::new(), Vec::new());
    for text in &args.volumes {
        let (host, name) = split_host(text);
        hosts.insert(host.or(args.host.as_deref()));
        names.push(resolve(data_name(name)?, project, context).await?);
    }
    hosts.extend(args.host.as_deref().map(Some));
    if hosts.len() > 1 {
        return Err(CliError::user("the volumes are not all on the same host")
            .hint("run the command once for each host"));
    }
    let host = hosts.pop_first().flatten().map(str::to_owned);
    remove(RemoveVolumes { names, host, ..RemoveVolumes::default() }, &args.options, context).await
}

pub(super) async fn prune(options: &Options, context: &Context) -> CliResult {
    remove(RemoveVolumes { unused: true, ..RemoveVolumes::default() }, options, context).await
}

/// Splits `HOST:VOLUME`. The name of a volume has no colon, and a path has a slash before any, or starts with a drive.
pub(super) fn split_host(text: &str) -> (Option<&str>, &str) {
    let is_host = |host: &str| !host.is_empty() && !host.contains(['/', '\\']);
    match text.split_once(':') {
        Some((host, name)) if is_host(host) && !name.is_empty() && !name.starts_with('\\') => {
            (Some(host), name)
        }
        Some(_) | None => (None, text),
    }
}

async fn remove(request: RemoveVolumes, options: &Options, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let preview = RemoveVolumes { dry_run: true, ..request.clone() };
    let plan = client.remove_volumes(&preview).await?;
    let Contents { current, moved_copies, last_copies, diverged } =
        Contents::of(&plan, &client.volumes().await?);
    let only_copies = (!moved_copies.is_empty())
        .then(|| format!("name only its local copies: {}", show::quoted_list(&moved_copies)));
    if let Some(kept) = plan.volumes.iter().find(|volume| volume.kept.is_some()) {
        let reason = kept.kept.as_deref().unwrap_or_default();
        let message = format!("`{}` stays on host `{}`: {reason}", kept.volume, kept.host);
        let hint = match is_path_name(&kept.volume) {
            true => "if no service needs it, rename or delete it yourself on that host",
            false => "remove its app first with `muster down`",
        };
        return Err(CliError::user(message).hint(only_copies.as_deref().unwrap_or(hint)));
    }
    if plan.volumes.is_empty() {
        warn_unresponsive(&context.printer, &plan.silent);
        if request.unused {
            context.printer.say("there is nothing to remove");
            context.print_if_json(&plan)?;
            return Ok(Outcome::Done);
        }
        let message = format!("no host has volume `{}`", request.names.join("`, `"));
        return Err(CliError::user(message).hint("run `muster volume ls` to see all volumes"));
    }
    if !current.is_empty() {
        let advice = only_copies.map(|advice| format!("; to keep it, {advice}"));
        context.printer.warn(&format!(
            "this deletes the current data of an app, not only copies: {}{}",
            show::quoted_list(&current),
            advice.unwrap_or_default()
        ));
    }
    if !last_copies.is_empty() {
        context.printer.warn(&format!(
            "this deletes data that a failover may need, because its new host is not responding: {}",
            show::quoted_list(&last_copies)
        ));
    }
    if !diverged.is_empty() {
        context.printer.warn(&format!(
            "this deletes old data that may have files which the current data lacks: {}",
            show::quoted_list(&diverged)
        ));
    }
    if options.dry_run {
        return finish(&plan, "would remove", context).map(|()| Outcome::Done);
    }
    if !options.yes {
        plan.volumes.iter().for_each(|volume| context.printer.say(&line(volume)));
        context.printer.say("their data will be deleted");
    }
    terminal::confirm(options.yes, &context.printer).await?;
    context.set_interrupt_hint("some volumes may have been removed; run `muster volume ls`");
    let removed = client.remove_volumes(&request).await?;
    finish(&removed, "removed", context)?;
    match removed.volumes.iter().find(|volume| volume.kept.is_some()) {
        None => Ok(Outcome::Done),
        Some(kept) => {
            let reason = kept.kept.as_deref().unwrap_or_default();
            let message =
                format!("cannot remove `{}` on host `{}`: {reason}", kept.volume, kept.host);
            Err(CliError::user(message))
        }
    }
}

/// What a plan removes, as `HOST:VOLUME`.
#[derive(Debug, Default, PartialEq, Eq)]
struct Contents {
    /// Data that its app would use when it starts again.
    current: Vec<String>,
    /// Copies that moves have left, if the plan also has the current data of the same name.
    moved_copies: Vec<String>,
    /// Copies that moves have left, if the host with the current data is silent.
    last_copies: Vec<String>,
    /// Copies that the current data is not known to descend from.
    diverged: Vec<String>,
}

impl Contents {
    fn of(plan: &VolumesRemoved, all: &ClusterVolumes) -> Self {
        let is_planned = |host: &str, name: &str| {
            plan.volumes.iter().any(|planned| planned.host == host && planned.volume == name)
        };
        let listed = all.hosts.iter();
        let listed = listed.flat_map(|one| one.volumes.iter().map(|view| (&one.host, view)));
        let mut contents = Self::default();
        for (host, view) in listed.clone().filter(|(host, it)| is_planned(host, &it.volume.name)) {
            let LocalVolume { name, app, .. } = &view.volume;
            // A volume that Docker Compose has created names no app.
            let is_target = listed
                .clone()
                .any(|(_, it)| it.volume.name == *name && it.used_on.as_ref() == Some(host));
            let is_of_app = app.as_ref().is_some_and(|app| !is_helper(app));
            match &view.used_on {
                Some(_) if view.diverged => contents.diverged.push(format!("{host}:{name}")),
                Some(used_on) if is_planned(used_on, name) => {
                    contents.moved_copies.push(format!("{host}:{name}"));
                }
                Some(used_on) if all.hosts.iter().all(|one| one.host != *used_on) => {
                    contents.last_copies.push(format!("{host}:{name}"));
                }
                None if view.about.is_none() && !is_copy(name) && (is_of_app || is_target) => {
                    contents.current.push(format!("{host}:{name}"));
                }
                Some(_) | None => {}
            }
        }
        contents
    }
}

fn line(removed: &RemovedVolume) -> String {
    let size = removed.size.map(|size| format!(" ({})", show::decimal_bytes(size)));
    format!("{}: {}{}", removed.host, printer::line(&removed.volume), size.unwrap_or_default())
}

/// Prints what was or would be removed.
fn finish(removed: &VolumesRemoved, verb: &str, context: &Context) -> Result<(), CliError> {
    if context.json {
        context.printer.json(removed)?;
    } else {
        let gone = removed.volumes.iter().filter(|volume| volume.kept.is_none());
        gone.clone().try_for_each(|volume| context.printer.prose(&line(volume)))?;
        context.printer.say(&format!("{verb} {}", show::count(gone.count(), "volume")));
    }
    warn_unresponsive(&context.printer, &removed.silent);
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn current_data_is_told_from_its_copies() {
        let volume = |name, app, used_on: Option<&str>| {
            json!({
                "name": name, "driver": "local", "app": app, "containers": [], "apps": [],
                "used_on": used_on,
            })
        };
        let old = [volume("db", "shop", Some("h2")), volume("db.old-1", "muster.former", None)];
        let new = [volume("db", "shop", None), volume("web.standby", "shop", None)];
        let hosts = json!([{"host": "h1", "volumes": old}, {"host": "h2", "volumes": new}]);
        let all: ClusterVolumes = from_value(json!({"hosts": hosts, "silent": []})).unwrap();
        let contents = |names: &[&str]| {
            let planned =
                |(host, volume)| from_value(json!({"host": host, "volume": volume})).unwrap();
            let volumes = names.iter().map(|name| planned(split_host(name))).collect();
            let found = Contents::of(&VolumesRemoved { volumes, silent: Vec::new() }, &all);
            (found.current.join(" "), found.moved_copies.join(" "))
        };
        assert_eq!(contents(&["h1:db", "h1:db.old-1", "h2:web.standby"]), Default::default());
        assert_eq!(contents(&["h2:db"]), ("h2:db".to_owned(), String::new()));
        assert_eq!(contents(&["h1:db", "h2:db"]), ("h2:db".to_owned(), "h1:db".to_owned()));

        let volumes = vec![from_value(json!({"host": "h1", "volume": "db"})).unwrap()];
        let plan = VolumesRemoved { volumes, silent: Vec::new() };
        assert_eq!(Contents::of(&plan, &all), Contents::default());
        let mut without_new_host = ClusterVolumes { hosts: all.hosts[..1].to_vec(), ..all };
        assert_eq!(Contents::of(&plan, &without_new_host).last_copies, ["h1:db"]);
        without_new_host.hosts[0].volumes[0].diverged = true;
        assert_eq!(Contents::of(&plan, &without_new_host).diverged, ["h1:db"]);
    }

    #[test]
    fn only_a_name_before_the_colon_is_a_host() {
        assert_eq!(split_host("h1:data"), (Some("h1"), "data"));
        assert_eq!(split_host("h1:/srv/a:b"), (Some("h1"), "/srv/a:b"));
        for text in ["data", "./a:b", "/srv/a:b", ":data", "h1:", r"C:\shop\data"] {
            assert_eq!(split_host(text), (None, text));
        }
    }
}
