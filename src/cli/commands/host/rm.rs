//! `muster host rm`.

use std::path::PathBuf;
use std::time::Duration;

use super::facts::{BINARY_PATH, MachineFacts};
use super::ssh::{ControlSockets, Machine, shell_quote};
use crate::deploy::drain;
use crate::deploy::submit::show_changes;
use crate::errors::{CliError, CliResult, Outcome};
use crate::{Context, args};
use muster_api::{Action, Change, HostChange, Removal, RemoveRequest};
use muster_model::{Availability, HostId};

/// Waits until the agent has removed its containers, as it does once its host has left the cluster.
const AWAIT_EMPTY_SCRIPT: &str = r#"
for n in $(seq 300); do
  left=$(docker ps --all --quiet --filter label=muster.app) || exit
  [ -n "$left" ] || exit 0
  sleep 0.2
done
echo "error: the agent did not remove all containers" >&2
exit 1
"#;

/// Stops the agent, and removes the containers and networks that it has left. Keeps anonymous volumes.
const REMOVE_CONTAINERS_SCRIPT: &str = r#"
if systemctl cat muster >/dev/null 2>&1; then systemctl stop muster || exit; fi
left=$(docker ps --all --quiet --filter label=muster.app) || exit
[ -z "$left" ] || { docker stop $left && docker rm $left; } || exit
docker network prune --force --filter label=muster.app
"#;

/// Stops and disables the agent. `agent uninstall` does not touch a unit installed by a package.
const UNINSTALL_SCRIPT: &str = r#"
if [ -x "$program" ]; then "$program" agent uninstall || exit; fi
if [ -e /usr/lib/systemd/system/muster.service ]; then systemctl disable --now --quiet muster; fi
"#;

/// Deletes the state, the kernel settings of `doctor --fix`, and `$program` with the copies that upgrades leave.
const DELETE_FILES_SCRIPT: &str = r#"
rm -rf /var/lib/muster/* /etc/muster/state.key /etc/muster/cluster.json /etc/sysctl.d/90-muster.conf || exit
rm -f "$program" "$program.previous" "$program.new" || exit
# They may be mount points, or contain the user's files.
rmdir /var/lib/muster /etc/muster 2>/dev/null || true
"#;

/// Remove a machine from the cluster and uninstall muster there
///
/// Moves its replicas to other hosts, removes it from the cluster, and deletes the agent, its state, its network
/// and firewall settings, and the binary. Docker and the volumes stay.
#[derive(Debug, clap::Args)]
pub(crate) struct RmArgs {
    /// The machine, as for `ssh`; the user must be root or may use `sudo` without a password
    #[arg(value_name = "[USER@]HOST[:PORT]")]
    machine: String,
    /// Remove it even if it has the only copy of a volume that an app uses, or its agent does not respond
    #[arg(long)]
    force: bool,
    /// Private key for `ssh`
    #[arg(short, long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Maximum time until its replicas run elsewhere
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
}

pub(crate) async fn run(args: RmArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let sockets = ControlSockets::create();
    let machine = Machine::connect(&args.machine, args.identity.as_deref(), &sockets).await?;
    remove(&args, &machine, context).await?;
    context
        .print_if_json(&serde_json::json!({ "machine": args.machine, "removed": !args.dry_run }))?;
    Ok(Outcome::Done)
}

async fn remove(args: &RmArgs, machine: &Machine, context: &Context) -> Result<(), CliError> {
    let survey = MachineFacts::gather(machine).await?;
    if survey.has_silent_agent && !args.force {
        let message = format!("the agent on `{}` does not respond", machine.target);
        return Err(CliError::user(message).hint(
            "run `systemctl restart muster` there, so that its replicas can move first; if it cannot start, add `--force`",
        ));
    }
    let host = survey.local_node().map(|node| node.id.clone());
    if survey.nodes.len() > 1 && host.is_none() {
        let message = format!("cannot tell which host of its cluster `{}` is", machine.target);
        return Err(CliError::user(message).hint("use `muster host forget` with its name"));
    }
    let is_last = survey.nodes.len() == 1;
    if is_last && survey.nodes[0].replicas > 0 {
        let message =
            format!("`{}` is the last host and is still running containers", machine.target);
        return Err(CliError::user(message).hint("run `muster down` for each app first"));
    }
    if let Some(host) = host.filter(|_| !is_last) {
        leave(args, machine, &host, context).await?;
        if args.dry_run {
            return Ok(());
        }
        context.set_interrupt_hint("run the same command again to continue");
        machine.run(AWAIT_EMPTY_SCRIPT).await?;
    }
    if args.dry_run {
        context.printer.say("muster would be removed; nothing was changed");
        return Ok(());
    }
    if survey.has_silent_agent {
        machine.run(REMOVE_CONTAINERS_SCRIPT).await?;
        context.printer.warn("if its cluster still lists it, remove it with `muster host forget`");
    }
    let program = survey.service.as_ref().map_or(BINARY_PATH, |(path, _)| path);
    machine.run(&format!("program={}{UNINSTALL_SCRIPT}", shell_quote(program))).await?;
    if let Some(firewall) = survey.firewall {
        machine.run(&firewall.close_script()).await?;
    }
    machine.run(&format!("program={BINARY_PATH}{DELETE_FILES_SCRIPT}")).await?;
    if program != BINARY_PATH {
        context.printer.warn(&format!("`{program}` remains; remove its package, or delete it"));
    }
    let machine = &args.machine;
    context.printer.say(&format!("removed muster from `{machine}`; Docker and the volumes remain"));
    Ok(())
}

/// Moves the replicas away, and removes the host from the cluster.
async fn leave(
    args: &RmArgs,
    machine: &Machine,
    host: &HostId,
    context: &Context,
) -> Result<(), CliError> {
    // A host cannot remove itself.
    if let Some(remote) = &context.elsewhere {
        remote.switch_away_from(host).await?;
    }
    let client = context.client();
    // The host is alive, which needs `force`.
    let request = |dry_run| RemoveRequest { host: host.to_string(), force: true, dry_run };
    let removal = client.remove_node(&request(true)).await?;
    if !args.force {
        ensure_no_app_data(&removal, machine).await?;
    }
    let change = HostChange {
        host: host.to_string(),
        availability: Some(Availability::Drain),
        ..HostChange::default()
    };
    let plan = client.plan_host(&change).await?;
    let pinned = plan.changes.iter().find(|change| change.action == Action::Stay);
    if let (Some(Change { subject, reason, .. }), false) = (pinned, args.force) {
        let message = format!("`{subject}` cannot leave `{}`: {reason}", plan.host);
        return Err(CliError::user(message).hint(
            "move it to another host first, or see what would happen with `--force --dry-run`",
        ));
    }
    show_changes(&merge_plans(&plan.changes, removal.changes), context);
    drain::warn_of_lost_data(&plan, context);
    if args.dry_run {
        context.printer.say(&format!("host `{}` would be removed; nothing was changed", plan.host));
        return Ok(());
    }
    context.set_interrupt_hint(drain::status_hint(&plan.host));
    client.change_host(&change).await?;
    let end = drain::follow(context, &client, &plan, change.availability, args.timeout).await?;
    if let (Some(stays), false) = (end.stays.first(), args.force) {
        let message = format!("`{}` stays on `{}`: {}", stays.replica, plan.host, stays.reason);
        return Err(CliError::user(message).hint(format!(
            "move its data with `muster host drain --with-volumes {0}`, add `--force`, or undo the \
             drain with `muster host activate {0}`",
            plan.host
        )));
    }
    client.remove_node(&request(false)).await?;
    context.printer.say(&format!("removed host `{}` from the cluster", plan.host));
    if let Some(remote) = &context.elsewhere
        && let Err(error) = remote.refresh_after(Duration::ZERO).await
    {
        context.printer.warn(&format!("the context still lists the host: {error}"));
    }
    Ok(())
}

/// Merges the drain and removal plans. For replicas that cannot be drained, the removal plan wins.
fn merge_plans(drain: &[Change], mut removal: Vec<Change>) -> Vec<Change> {
    let drained = drain.iter().filter(|change| change.action != Action::Stay);
    removal.retain(|change| drained.clone().all(|other| other.subject != change.subject));
    drained.cloned().chain(removal).collect()
}

/// Refuses to remove a host that holds app data, even if no replica is using it.
async fn ensure_no_app_data(removal: &Removal, machine: &Machine) -> Result<(), CliError> {
    let Removal { name, changes, .. } = removal;
    // The plan also lists volumes that have been deleted since.
    let existing = machine.run("docker volume ls --quiet").await?;
    let mut volumes = changes.iter().filter_map(|change| change.subject.strip_prefix("volume "));
    let volume = volumes.find(|volume| existing.lines().any(|line| line == *volume));
    let Some(volume) = volume else { return Ok(()) };
    Err(CliError::user(format!("host `{name}` has the data of `{volume}`")).hint(format!(
        "move it with `muster host drain --with-volumes {name}` while its app is up, or see what would \
         happen with `--force --dry-run`"
    )))
}
