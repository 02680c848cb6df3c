//! `muster host add`.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use serde::Serialize;

use super::binaries::{Binaries, Binary, BinaryArgs};
use super::exposure;
use super::facts::{BINARY_PATH, MachineFacts};
use super::provision::{self, HostOptions};
use super::ssh::{ControlSockets, Machine, shell_quote};
use super::steps::{SetupOptions, Step, skip_installed, steps};
use crate::commands::context as accounts;
use crate::connection::contexts::ContextStore;
use crate::connection::remote::RemoteCluster;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::progress_line::ProgressLine;
use crate::ui::show;
use crate::{Context, args};
use muster_api::client::{Client, ClientError};
use muster_api::{Liveness, OperatorToken, TokenRequest};
use muster_model::HostId;
use muster_runtime::config::DEFAULT_PORT;

/// Name of a new context if the user gives none.
const DEFAULT_CONTEXT: &str = "default";
/// How long a token for new hosts is valid.
const TOKEN_TTL: Duration = Duration::from_secs(15 * 60);
/// Maximum time for a new host to appear in the cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Add machines to the cluster
///
/// Connects with `ssh`, checks each machine, shows what is missing, and installs it: muster, the agent as a service,
/// and firewall rules. Then the machines join the cluster. After an interruption, run it again.
///
/// If there is no cluster yet, it creates one from these machines, and a context to manage it from here.
#[derive(Debug, clap::Args)]
pub(crate) struct AddArgs {
    /// Machines with systemd, as for `ssh`; the user must be root or may use `sudo` without a password
    #[arg(required = true, value_name = "[USER@]HOST[:PORT]")]
    machines: Vec<String>,
    /// Install Docker from the distribution's packages where it is missing
    #[arg(long)]
    install_docker: bool,
    /// Name of the host [default: its host name]
    #[arg(long)]
    name: Option<String>,
    /// Label for placement; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::label)]
    labels: Vec<(String, String)>,
    /// Private key for `ssh`
    #[arg(short, long, value_name = "FILE")]
    identity: Option<PathBuf>,
    #[command(flatten)]
    binary: BinaryArgs,
    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,
}

/// A machine, in the output of `--json`.
#[derive(Debug, Serialize)]
struct AddedHost {
    machine: String,
    /// What was done, or would be done with `--dry-run`.
    steps: Vec<String>,
}

/// A machine with its state and the steps to take.
struct Candidate<'m> {
    machine: &'m Machine,
    facts: MachineFacts,
    steps: Vec<Step>,
    /// `None` if the machine already is a host.
    binary: Option<Binary>,
}

/// The cluster that the machines join.
enum Cluster {
    Existing(Client),
    /// There is none, or this machine has no access to it. Contains the name of the new context.
    New(String),
}

impl Cluster {
    /// Finds the cluster that other commands would use.
    async fn find(context: &Context) -> Result<Self, CliError> {
        let client = context.client();
        if let Some(remote) = context.remote() {
            let contexts = ContextStore::for_user();
            let exists = contexts.map_or(Ok(false), |all| all.contains(remote.name()))?;
            let name = remote.name().to_owned();
            return Ok(if exists { Self::Existing(client) } else { Self::New(name) });
        }
        match client.status().await {
            Ok(status) if status.cluster.is_some() => Ok(Self::Existing(client)),
            Ok(_) => Err(CliError::user("the agent on this machine is not in a cluster").hint(
                "create one with `muster cluster init`, or name a new context: `--context NAME`",
            )),
            Err(ClientError::NoAgent { .. }) => Ok(Self::New(DEFAULT_CONTEXT.to_owned())),
            Err(error) => Err(error.into()),
        }
    }
}

pub(crate) async fn run(args: AddArgs, context: &Context) -> CliResult {
    if args.name.is_some() && args.machines.len() > 1 {
        let error = CliError::user("`--name` only applies to a single machine");
        return Err(error.hint("add the machines one by one"));
    }
    let start = Instant::now();
    context.set_interrupt_hint("nothing was changed");
    let binaries = Binaries::open(&args.binary)?;
    let cluster = Cluster::find(context).await?;
    let sockets = ControlSockets::create();
    let mut machines = Vec::new();
    // One after the other, because `ssh` may ask for passwords.
    for target in &args.machines {
        context.printer.detail(&format!("connecting to `{target}`"));
        machines.push(Machine::connect(target, args.identity.as_deref(), &sockets).await?);
    }
    let added = add(&args, binaries, cluster, &machines, context).await?;
    context.print_if_json(&added)?;
    if args.dry_run {
        context.printer.say("nothing was changed");
    } else {
        let (hosts, time) = (show::count(added.len(), "host"), show::elapsed(start.elapsed()));
        context
            .printer
            .say(&format!("{hosts} ready after {time}; list them with `muster host ls`"));
    }
    Ok(Outcome::Done)
}

async fn add(
    args: &AddArgs,
    binaries: Binaries,
    cluster: Cluster,
    machines: &[Machine],
    context: &Context,
) -> Result<Vec<AddedHost>, CliError> {
    let before = args::now().0;
    let surveys = try_join_all(machines.iter().map(MachineFacts::gather)).await?;
    let inspected_at = (before, args::now().0);
    let members: BTreeSet<HostId> = match &cluster {
        Cluster::Existing(client) => {
            client.nodes().await?.into_iter().map(|node| node.id).collect()
        }
        Cluster::New(_) => {
            surveys.iter().flat_map(|survey| &survey.nodes).map(|node| node.id.clone()).collect()
        }
    };
    // An earlier attempt may have created the cluster.
    let founder = match &cluster {
        Cluster::Existing(_) => None,
        Cluster::New(_) => {
            Some(surveys.iter().position(|survey| !survey.nodes.is_empty()).unwrap_or_default())
        }
    };
    let install_docker = args.install_docker;
    let wanted = SetupOptions { install_docker, inspected_at, members: Some(&members) };
    let candidates = candidates(wanted, machines, surveys, founder, binaries, context).await?;
    for candidate in &candidates {
        show_steps(candidate, context);
        warn_if_public(candidate, context).await;
    }
    let added = candidates.iter().map(|candidate| AddedHost {
        machine: candidate.machine.target.clone(),
        steps: candidate.steps.iter().map(Step::describe).collect(),
    });
    let added = added.collect();
    if args.dry_run {
        return Ok(added);
    }
    context.set_interrupt_hint("run the same command again to continue");
    let lines: Vec<ProgressLine<'_>> = machines
        .iter()
        .map(|machine| ProgressLine::new(&context.printer, &machine.target))
        .collect();
    let prepared = candidates.iter().zip(&lines).map(async |(candidate, line)| {
        let Some(binary) = &candidate.binary else { return Ok(()) };
        provision::prepare(candidate.machine, &candidate.steps, binary, line).await
    });
    let mut results = join_all(prepared).await;
    let naming =
        HostOptions { name: args.name.clone(), labels: args.labels.clone(), advertise: None };
    // The context of a new cluster.
    let mut created = None;
    let client = match (cluster, founder) {
        (Cluster::Existing(client), _) => Some(client),
        (Cluster::New(name), Some(index)) if results[index].is_ok() => {
            match bootstrap(&candidates[index], &naming, &name, context).await {
                Ok(elsewhere) => {
                    let remote = created.insert(elsewhere);
                    Some(remote.client())
                }
                Err(error) => {
                    results[index] = Err(error);
                    None
                }
            }
        }
        (Cluster::New(_), _) => None,
    };
    if let Some(client) = &client {
        let joined =
            candidates.iter().zip(&lines).zip(results).map(async |((candidate, line), result)| {
                result?;
                if !candidate.steps.contains(&Step::Join) {
                    return Ok(());
                }
                line.set_message(&Step::Join.describe());
                join(candidate.machine, &naming, client).await
            });
        results = join_all(joined).await;
    }
    for (line, result) in lines.into_iter().zip(&results) {
        line.finish(result);
    }
    // Otherwise, the context could not reach the new hosts if the first host failed before the next refresh.
    if let Some(remote) = created.as_ref().or(context.elsewhere.as_ref())
        && let Err(error) = remote.refresh_after(Duration::ZERO).await
    {
        context.printer.warn(&format!("the context does not know the new hosts yet: {error}"));
    }
    if let Some(remote) = created {
        remote.close().await;
    }
    let failures: Vec<CliError> = results.into_iter().filter_map(Result::err).collect();
    if failures.is_empty() { Ok(added) } else { Err(CliError::all(failures)) }
}

/// Determines the steps and the binary for every machine before any of them is changed.
async fn candidates<'m>(
    wanted: SetupOptions<'_>,
    machines: &'m [Machine],
    surveys: Vec<MachineFacts>,
    founder: Option<usize>,
    mut binaries: Binaries,
    context: &Context,
) -> Result<Vec<Candidate<'m>>, CliError> {
    let (mut candidates, mut refusals) = (Vec::new(), Vec::new());
    for (index, (machine, facts)) in machines.iter().zip(surveys).enumerate() {
        let wanted =
            SetupOptions { members: wanted.members.filter(|_| founder != Some(index)), ..wanted };
        match steps(&machine.target, &facts, &wanted) {
            Ok(steps) => candidates.push(Candidate { machine, facts, steps, binary: None }),
            Err(error) => refusals.push(error),
        }
    }
    if !refusals.is_empty() {
        return Err(CliError::all(refusals));
    }
    for Candidate { machine, facts, steps, binary } in &mut candidates {
        if !steps.is_empty() {
            let found = binaries.get(&machine.target, &facts.arch, &context.printer).await?;
            skip_installed(steps, facts, &found.hash);
            *binary = Some(found);
        }
    }
    Ok(candidates)
}

fn show_steps(candidate: &Candidate<'_>, context: &Context) {
    let Candidate { machine, facts, steps, .. } = candidate;
    let distribution = facts.distribution.split(' ').next().unwrap_or_default();
    let description = format!("{} ({}, {distribution})", machine.target, facts.name);
    if steps.is_empty() {
        context.printer.say(&format!("{description} is already a host"));
        return;
    }
    let lines = steps.iter().map(|step| format!("\n  {}", step.describe()));
    context.printer.say_lines(&format!("{description}{}", lines.collect::<String>()));
}

async fn warn_if_public(candidate: &Candidate<'_>, context: &Context) {
    let Candidate { machine, facts, steps, .. } = candidate;
    if !steps.is_empty()
        && let Some(text) =
            exposure::warning(&machine.target, machine.address().await, &facts.addresses)
    {
        context.printer.warn(&text);
    }
}

/// Creates the cluster, unless it exists, and a context for it.
async fn bootstrap(
    founder: &Candidate<'_>,
    naming: &HostOptions,
    name: &str,
    context: &Context,
) -> Result<Arc<RemoteCluster>, CliError> {
    let Candidate { machine, facts, steps, .. } = founder;
    let contexts = ContextStore::for_user()
        .ok_or_else(|| CliError::user("cannot store contexts without a home directory"))?;
    if steps.contains(&Step::Create) {
        // A rented server may not know its public address.
        let outside = machine.address().await.filter(|ip| !facts.addresses.contains(ip));
        let advertise = outside.map(|ip| SocketAddr::from((ip, DEFAULT_PORT)));
        provision::create(machine, &HostOptions { advertise, ..naming.clone() }).await?;
    }
    let user = std::env::var("USER").ok().filter(|user| !user.is_empty());
    let user = user.unwrap_or_else(|| "admin".to_owned());
    // The old spelling, because the machine may run an earlier release.
    let script = format!("{BINARY_PATH} operator create {} --json", shell_quote(&user));
    let invited = machine.run(&script).await?;
    let invitation: OperatorToken =
        serde_json::from_str(&invited).map_err(|error| CliError::cluster(error.to_string()))?;
    accounts::accept(&contexts, name, &invitation.token, context).await?;
    if contexts.current()?.is_none() {
        contexts.set_current(Some(name))?;
    }
    context.printer.say(&format!("created the context `{name}` to manage the cluster"));
    Ok(RemoteCluster::new(Some(contexts), name.to_owned()))
}

/// Joins a machine to the cluster, and waits until it appears there.
async fn join(machine: &Machine, naming: &HostOptions, client: &Client) -> Result<(), CliError> {
    let request = TokenRequest { ttl_seconds: TOKEN_TTL.as_secs(), uses: 1 };
    let token = client.create_token(&request).await?.token;
    let status = provision::join(machine, naming, &token).await?;
    let start = Instant::now();
    loop {
        let nodes = client.nodes().await?;
        let is_seen = |node: &muster_api::Node| {
            Some(&node.id) == status.host.as_ref() && node.liveness == Liveness::Alive
        };
        if nodes.iter().any(is_seen) {
            return Ok(());
        }
        if start.elapsed() >= JOIN_TIMEOUT {
            let message =
                format!("`{}` has joined, but does not appear in the cluster", machine.target);
            return Err(CliError::cluster(message)
                .hint(format!("check that UDP port {DEFAULT_PORT} is open on all hosts")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
