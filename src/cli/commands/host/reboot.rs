//! `muster host reboot`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use crate::deploy::follow::is_transient;
use crate::deploy::submit::show_changes;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::{show, terminal};
use crate::{Context, args};
use muster_api::client::{Client, ClientError};
use muster_api::{Liveness, Node, RebootPlan, RebootRequest};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the cluster must stay healthy after a reboot, to catch replicas that crash on startup.
const MONITOR_PERIOD: Duration = Duration::from_secs(5);

/// Reboot hosts, one at a time
///
/// Replicas without data move to other hosts first. The next host follows once this one is back and all services are as
/// healthy as before. If you run this on one of the hosts, that host is last, and the command ends when its reboot
/// starts.
#[derive(Debug, clap::Args)]
pub(crate) struct RebootArgs {
    /// Names or ids of the hosts
    #[arg(value_name = "HOST", required_unless_present = "all")]
    hosts: Vec<String>,
    /// Reboot all hosts
    #[arg(long, conflicts_with = "hosts")]
    all: bool,
    /// Only show what would happen
    #[arg(long)]
    dry_run: bool,
    /// Maximum time to wait for each host
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    /// Do not ask for confirmation
    #[arg(short = 'y', long)]
    yes: bool,
}

/// Number of replicas that are not ready, by `app/service`.
type UnreadyCounts = BTreeMap<String, u32>;

pub(super) async fn run(args: RebootArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let client = context.client();
    let nodes = client.nodes().await?;
    let hosts = match args.all {
        true => nodes.iter().map(|node| node.id.to_string()).collect(),
        false => args.hosts,
    };
    let mut plans: Vec<RebootPlan> = Vec::new();
    for host in hosts {
        let plan = client.reboot_host(&RebootRequest { host, boot_id: None }).await?;
        if plans.iter().all(|other| other.id != plan.id) {
            plans.push(plan);
        }
    }
    let local = nodes.iter().find(|node| node.this && context.remote().is_none());
    let is_local = |plan: &RebootPlan| local.is_some_and(|node| node.id == plan.id);
    plans.sort_by_key(is_local);
    show_changes(&Vec::from_iter(plans.iter().flat_map(|plan| plan.changes.clone())), context);
    context.printer.say(&format!("hosts to reboot: {}", names(&plans)));
    let before = unready(&client).await?;
    for (service, _) in before.iter().filter(|(_, n)| **n > 0) {
        context.printer.warn(&format!("service `{service}` already lacks ready replicas"));
    }
    if !args.dry_run {
        terminal::confirm(args.yes, &context.printer).await?;
        for (index, plan) in plans.iter().enumerate() {
            let rest = match &plans[index + 1..] {
                [] => String::new(),
                rest => format!("; not rebooted: {}", names(rest)),
            };
            let hint = format!("check `{}` with `muster host ls` and `muster ls`{rest}", plan.host);
            context.set_interrupt_hint(&hint);
            let (host, boot_id) = (plan.id.to_string(), Some(plan.boot_id.clone()));
            context.printer.say(&match is_local(plan) {
                true => format!("rebooting this host; afterwards, {hint}"),
                false => format!("rebooting `{}`", plan.host),
            });
            client.reboot_host(&RebootRequest { host, boot_id }).await?;
            if !is_local(plan) {
                let recovery = await_recovery(plan, &before, args.timeout, context).await;
                recovery.map_err(|error| error.hint(hint))?;
            }
        }
    }
    context.print_if_json(&plans)?;
    Ok(Outcome::Done)
}

fn names(plans: &[RebootPlan]) -> String {
    show::quoted_list(plans.iter().map(|plan| &plan.host))
}

async fn unready(client: &Client) -> Result<UnreadyCounts, ClientError> {
    let mut all = UnreadyCounts::new();
    for summary in client.apps().await?.iter().filter(|app| app.ready < app.wanted) {
        for service in client.app(&summary.app).await?.services {
            let name = format!("{}/{}", summary.app, service.service);
            all.insert(name, service.wanted.saturating_sub(service.ready));
        }
    }
    Ok(all)
}

/// Waits until a host has booted again, and no service lacks more replicas than `before`.
async fn await_recovery(
    plan: &RebootPlan,
    before: &UnreadyCounts,
    timeout: Duration,
    context: &Context,
) -> Result<(), CliError> {
    let (client, host, start) = (context.client(), &plan.host, Instant::now());
    let (mut unhealthy_at, mut shown) = (start, BTreeSet::new());
    loop {
        let waiting = match tokio::try_join!(client.nodes(), unready(&client)) {
            Ok((nodes, now)) => waiting_for(plan, &nodes, before, &now),
            // The agent that answers may be the one that is rebooting.
            Err(error) if is_transient(&error) || matches!(error, ClientError::Refused(_)) => {
                context.printer.detail(&error.to_string());
                Some("an agent to respond".to_owned())
            }
            Err(error) => return Err(error.into()),
        };
        let time = show::elapsed(start.elapsed());
        match waiting {
            None if unhealthy_at.elapsed() >= MONITOR_PERIOD => {
                context.printer.say(&format!("rebooted `{host}` in {time}"));
                return Ok(());
            }
            None => {}
            Some(what) if start.elapsed() >= timeout => {
                return Err(CliError::cluster(format!(
                    "timed out after {time} waiting for {what}"
                )));
            }
            Some(what) => {
                if shown.insert(what.clone()) {
                    context.printer.say(&format!("  waiting for {what}"));
                }
                unhealthy_at = Instant::now();
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns what has yet to happen, or `None` if the cluster has recovered.
fn waiting_for(
    plan: &RebootPlan,
    nodes: &[Node],
    before: &UnreadyCounts,
    now: &UnreadyCounts,
) -> Option<String> {
    let host = &plan.host;
    let node = nodes.iter().find(|node| node.id == plan.id && node.liveness == Liveness::Alive);
    let Some(node) = node else { return Some(format!("`{host}` to boot")) };
    if node.boot.id.as_ref() == Some(&plan.boot_id) {
        return Some(format!("`{host}` to shut down"));
    }
    if node.engine_version.is_empty() {
        return Some(format!("Docker on `{host}`"));
    }
    let worse = now.iter().find(|(service, n)| **n > before.get(*service).copied().unwrap_or(0));
    worse.map(|(service, _)| format!("service `{service}`"))
}
