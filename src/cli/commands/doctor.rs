//! `muster doctor`.

pub(crate) mod findings;

use std::net::SocketAddr;
use std::path::PathBuf;

use serde::Serialize;

use crate::Context;
use crate::errors::{CliError, CliResult, Kind, Outcome, if_found};
use crate::ui::{paths, printer, show};
use muster_api::client::ClientError;
use muster_api::{NetworkReport, Node, Status};
use muster_doctor::{AgentState, Finding, Subject, Verdict};
use muster_model::Overlay;
use muster_os::HAS_AGENT;
use muster_runtime::config::{DEFAULT_DATA_DIR, DEFAULT_DOCKER, DEFAULT_PORT, default_pool};
use muster_runtime::version::Version;

/// Find problems of all hosts
///
/// Checks Docker, ports, the firewall, addresses, kernel settings and limits, disks and DNS on every
/// host, as well as versions, connections, clocks, certificates and backups. It also tries
/// connections from containers, and to published ports. Without an agent, it only checks this machine.
/// It prints problems and warnings, and with `--verbose` every check. Exit code 1 means that there is a problem.
#[derive(Debug, clap::Args)]
pub(crate) struct DoctorArgs {
    /// Folder for the agent's state
    #[arg(long, value_name = "FOLDER", env = "MUSTER_DATA_DIR", default_value = DEFAULT_DATA_DIR)]
    data_dir: PathBuf,
    /// Docker's address [default: `DOCKER_HOST`, else unix:///var/run/docker.sock]
    #[arg(long, value_name = "ADDRESS", env = "MUSTER_DOCKER")]
    docker: Option<String>,
    /// UDP address for other agents
    #[arg(long, value_name = "ADDRESS:PORT", env = "MUSTER_LISTEN",
          default_value_t = SocketAddr::from(([0, 0, 0, 0], DEFAULT_PORT)))]
    listen: SocketAddr,
    /// Test the connections between all hosts, instead of running the usual checks
    ///
    /// Each live host sends some packets to every other one, in the same way as its containers, and
    /// tests its DNS resolver. The table shows whether each path is direct or relayed, round trips
    /// (shortest, average, longest), loss and the largest packet. This takes some seconds.
    #[arg(long)]
    network: bool,
    /// Raise kernel limits that are nearly exhausted, enable forwarding and open muster's ports, on all hosts
    ///
    /// Kernel settings are stored in /etc/sysctl.d/90-muster.conf. Ports are opened in `ufw` or `firewalld`: those
    /// of the agent, and those of sites and the dashboard if they are in use. Nothing else is changed.
    #[arg(long, conflicts_with = "network")]
    fix: bool,
}

/// Output of `--network --json`.
#[derive(Debug, Serialize)]
struct NetworkOutput<'r> {
    #[serde(flatten)]
    report: &'r NetworkReport,
    findings: &'r [Finding],
}

pub(crate) async fn run(args: DoctorArgs, context: &Context) -> CliResult {
    if args.network {
        return network(context).await;
    }
    let client = context.client();
    let status = match (client.status().await, context.remote()) {
        // Without the agent, the checks would report the agent's port and state as problems.
        (Err(error), _) if matches!(error, ClientError::Denied { .. }) => return Err(error.into()),
        (Err(error), Some(_)) => return Err(error.into()),
        (Err(error), None) if !HAS_AGENT => return Err(error.into()),
        (status, _) => status.ok(),
    };
    let docker = args.docker.or_else(|| std::env::var("DOCKER_HOST").ok());
    let subject = Subject {
        data_dir: args.data_dir,
        docker: docker.filter(|docker| !docker.is_empty()).unwrap_or(DEFAULT_DOCKER.to_owned()),
        listen: args.listen,
        pool: status.as_ref().and_then(|status| status.pool).unwrap_or_else(default_pool),
        overlay: status.as_ref().and_then(|status| status.overlay).unwrap_or(Overlay::Quic),
        agent: match &status {
            None => AgentState::None,
            Some(status) if status.cluster.is_none() => AgentState::Alone,
            Some(_) => AgentState::Member,
        },
    };
    // With a context, this machine is not a host of the cluster.
    let local = (HAS_AGENT && context.remote().is_none()).then_some(&subject);
    let member = status.as_ref().filter(|status| status.cluster.is_some());
    let mut findings = check(local, status.as_ref(), context).await?;
    if args.fix {
        if findings.iter().any(|finding| finding.fixable) {
            let failures = fix(local, member, context).await?;
            findings = check(local, status.as_ref(), context).await?;
            findings.extend(failures);
        } else {
            context.printer.say("found nothing that is safe to fix automatically");
        }
    }
    if context.json {
        context.printer.json(&findings)?;
    } else {
        findings::print(&findings, context.verbose(), context)?;
    }
    let tried_containers = findings.iter().any(|finding| finding.check.starts_with("container"));
    let untested = match (&status, member) {
        (None, _) => Some("other hosts, because no agent is running"),
        (Some(_), None) => Some("other hosts, because the agent is not in a cluster"),
        _ if !tried_containers => Some("connections from containers, because no app is running"),
        _ => None,
    };
    summarize(&findings, untested, context)
}

/// Checks this machine if it is given, and the cluster if `agent` belongs to one.
async fn check(
    local: Option<&Subject>,
    agent: Option<&Status>,
    context: &Context,
) -> Result<Vec<Finding>, CliError> {
    let mut own = match local {
        #[cfg(target_os = "linux")]
        Some(subject) => muster_doctor::examine(subject).await,
        _ => Vec::new(),
    };
    if let Some(error) = agent.and_then(|status| status.missing_state.clone()) {
        own.push(Finding::problem("membership", error.message, error.hint.unwrap_or_default()));
    }
    let Some(Status { name, .. }) = agent.filter(|status| status.cluster.is_some()) else {
        let agents = Vec::from_iter(agent.map(Status::build));
        own.push(muster_doctor::check_client(&Version::own(), &agents));
        return Ok(own);
    };
    let client = context.client();
    // Measure latency first: load from the other checks would skew it.
    let peers = client.peers().await;
    let (hosts, resolver, nodes, sites, backups) = tokio::join!(
        client.check_hosts(),
        client.resolver(),
        client.nodes(),
        client.web_addresses(),
        client.volume_backups(),
    );
    own.extend(muster_doctor::judge_resolver(None, &resolver?));
    // An agent that is too old for a request responds with "not found".
    let mut hosts = if_found(hosts)?.unwrap_or_else(|| {
        let found = "other hosts are not checked, because the agent has an older version";
        vec![Finding::warning("agent", found, "run `muster cluster upgrade`")]
    });
    // The checks of this process follow its options, so they replace those of the agent.
    hosts.retain(|finding| {
        finding.host.as_ref() != Some(name) || own.iter().all(|own| own.check != finding.check)
    });
    // Agents of 0.1.0 do not recognize their own socket. An agent that answers is listening.
    hosts.retain(|finding| finding.check != "port" || finding.verdict != Verdict::Warning);
    let nodes = nodes?;
    let mut findings: Vec<Finding> =
        own.into_iter().map(|finding| finding.on(name)).chain(hosts).collect();
    findings.push(muster_doctor::judge_versions(&nodes));
    let agents: Vec<Version> = nodes.iter().map(Node::build).collect();
    findings.push(muster_doctor::check_client(&Version::own(), &agents));
    findings.extend(muster_doctor::judge_stores(&nodes));
    findings.extend(muster_doctor::judge_ingress(&nodes));
    findings.extend(muster_doctor::judge_routes(&nodes));
    findings.extend(muster_doctor::judge(&peers?));
    let sites = if_found(sites)?;
    findings.extend(sites.iter().flat_map(muster_doctor::check_withheld));
    findings.extend(sites.iter().flat_map(muster_doctor::judge_certificates));
    findings.extend(if_found(backups)?.iter().flat_map(muster_doctor::judge_backups));
    Ok(findings)
}

/// Repairs what is safe to repair, and reports each change. Returns the repairs that failed.
async fn fix(
    local: Option<&Subject>,
    member: Option<&Status>,
    context: &Context,
) -> Result<Vec<Finding>, CliError> {
    let results = match (member, local) {
        (Some(_), _) => context.client().fix_hosts().await?,
        #[cfg(target_os = "linux")]
        (None, Some(subject)) => {
            let ports = muster_doctor::Port::for_agent(subject.listen.port()).to_vec();
            [muster_doctor::fix(subject.agent).await, muster_doctor::open_ports(ports).await]
                .concat()
        }
        (None, _) => Vec::new(),
    };
    for Finding { host, found, .. } in
        results.iter().filter(|finding| finding.verdict == Verdict::Ok)
    {
        let host = host.as_ref().map(|host| format!(" on `{host}`")).unwrap_or_default();
        context.printer.say(&format!("{found}{host}"));
    }
    // The next check reports the hosts that do not respond.
    Ok(results.into_iter().filter(|finding| finding.verdict == Verdict::Problem).collect())
}

async fn network(context: &Context) -> CliResult {
    let report = context.client().network_report().await?;
    let findings = muster_doctor::judge_network(&report);
    if context.json {
        context.printer.json(&NetworkOutput { report: &report, findings: &findings })?;
    } else {
        if !context.quiet() {
            let table = paths::render(&report, printer::stdout_width());
            context.printer.data(&format!("{table}\n"))?;
        }
        findings::print(&findings, context.verbose(), context)?;
    }
    summarize(&findings, None, context)
}

/// Reports the number of problems, and what was not checked. Returns an error if there are problems.
fn summarize(findings: &[Finding], untested: Option<&str>, context: &Context) -> CliResult {
    let count = |verdict| findings.iter().filter(|finding| finding.verdict == verdict).count();
    let (problems, warnings) = (count(Verdict::Problem), count(Verdict::Warning));
    let all = show::count(findings.len(), "check");
    let untested = untested.map(|what| format!("; not checked: {what}")).unwrap_or_default();
    let summary = format!(
        "{all}: {}, {}{untested}",
        show::count(problems, "problem"),
        show::count(warnings, "warning")
    );
    if problems > 0 {
        return Err(CliError::new(Kind::User, summary));
    }
    context.printer.say(&summary);
    Ok(Outcome::Done)
}
