//! `muster cluster upgrade`: replaces the binary on all hosts over SSH, one at a time.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::Serialize;

use crate::commands::host::binaries::{Binaries, Binary, BinaryArgs};
use crate::commands::host::facts::MachineFacts;
use crate::commands::host::provision::copy;
use crate::commands::host::ssh::{ControlSockets, Machine, shell_quote};
use crate::deploy::follow::is_transient;
use crate::errors::{CliError, CliResult, ErrorMessage, Outcome};
use crate::ui::progress_line::ProgressLine;
use crate::ui::show;
use crate::{Context, args};
use muster_api::client::{Client, ClientError};
use muster_api::{AppSummary, Liveness, Node};
use muster_model::HostId;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Replaces `$path` by the copied binary, keeps the previous one, and restarts the agent.
const REPLACE_SCRIPT: &str = r#"
# The file may be newer than the binary that runs, after an interruption.
agent=$(systemctl show --property=MainPID --value muster)
if [ "$agent" = 0 ]; then previous=$path; else previous=/proc/$agent/exe; fi
install "$previous" "$path.previous" && mv "$path.new" "$path" || exit
restart "$@"
"#;

/// Puts the previous binary back. That binary may be unable to read encrypted state, so the current binary decrypts the
/// state first.
const ROLLBACK_SCRIPT: &str = r#"
[ -x "$path.previous" ] || { echo "error: there is no previous binary" >&2; exit 1; }
systemctl stop muster
log=$(mktemp)
"$path" agent "$@" --state-key none >"$log" 2>&1 &
agent=$!
for n in $(seq 300); do
  if grep -q 'agent ready' "$log" || ! kill -0 "$agent" 2>/dev/null; then break; fi
  sleep 0.1
done
kill "$agent" 2>/dev/null
wait "$agent"
rm -f "$log"
mv "$path.previous" "$path" || exit
restart "$@"
"#;

/// The unit of a package only needs a restart; the unit of `agent install` is written again, with the same options.
const RESTART_SCRIPT: &str = r#"
restart() {
  if [ -e /etc/systemd/system/muster.service ]; then "$path" agent install "$@"
  else systemctl restart muster; fi
}
"#;

/// Upgrade muster on all hosts, one at a time
///
/// Copies this version to each host with `ssh`, restarts the agent, and continues once the host and all apps are
/// as healthy as before. Otherwise, it restores the previous binary on that host and stops. Containers keep running.
#[derive(Debug, clap::Args)]
pub(crate) struct UpgradeArgs {
    /// The hosts, as for `ssh` [default: root at the address of each host of the cluster]
    #[arg(value_name = "[USER@]HOST[:PORT]")]
    machines: Vec<String>,
    #[command(flatten)]
    binary: BinaryArgs,
    /// Put back the binary that the last upgrade replaced
    #[arg(long, conflicts_with_all = ["program", "release"])]
    back: bool,
    /// Private key for `ssh`
    #[arg(short, long, value_name = "FILE")]
    identity: Option<PathBuf>,
    /// Maximum time until a host and its apps are healthy again
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = args::duration)]
    timeout: Duration,
    /// Only show which hosts would change
    #[arg(long)]
    dry_run: bool,
}

/// A host, in the output of `--json`.
#[derive(Debug, Serialize)]
struct UpgradedHost {
    machine: String,
    /// Whether the host was changed, or would be with `--dry-run`.
    changed: bool,
}

pub(crate) async fn run(args: UpgradeArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let start = Instant::now();
    let client = context.client();
    let mut binaries = if args.back { None } else { Some(Binaries::open(&args.binary)?) };
    let mut targets = args.machines.clone();
    if targets.is_empty() {
        targets = client.nodes().await?.iter().map(target).collect();
    }
    let sockets = ControlSockets::create();
    let mut hosts: Vec<Host> = Vec::new();
    // Check all hosts and downloads before changing any host.
    for target in &targets {
        if hosts.iter().any(|host| host.machine.target == *target) {
            continue;
        }
        let machine = Machine::connect(target, args.identity.as_deref(), &sockets).await?;
        let survey = MachineFacts::gather(&machine).await?;
        let new = match &mut binaries {
            Some(binaries) => Some(binaries.get(target, &survey.arch, &context.printer).await?),
            None => None,
        };
        let host = Host::of(machine, &survey, new)?;
        // Several targets may be the same machine. Upgrading it twice would overwrite the rollback binary.
        if hosts.iter().all(|other| other.id != host.id) {
            hosts.push(host);
        }
    }
    upgrade(&args, &hosts, context).await?;
    let done: Vec<UpgradedHost> = hosts
        .iter()
        .map(|host| UpgradedHost {
            machine: host.machine.target.clone(),
            changed: !host.is_current,
        })
        .collect();
    context.print_if_json(&done)?;
    let changed = show::count(done.iter().filter(|host| host.changed).count(), "host");
    let message = match args.dry_run {
        true => format!("{changed} would change"),
        false => format!("{changed} changed after {}", show::elapsed(start.elapsed())),
    };
    context.printer.say(&message);
    Ok(Outcome::Done)
}

/// Returns how `ssh` reaches a host.
fn target(node: &Node) -> String {
    match node.address.ip() {
        IpAddr::V4(ip) => format!("root@{ip}"),
        IpAddr::V6(ip) => format!("root@[{ip}]"),
    }
}

/// A host to upgrade.
struct Host {
    machine: Machine,
    id: HostId,
    /// Path of the agent's binary.
    path: String,
    /// Options of the agent.
    options: String,
    /// `None` with `--back`.
    new: Option<Binary>,
    /// Whether the host has the new binary already.
    is_current: bool,
}

impl Host {
    fn of(machine: Machine, survey: &MachineFacts, new: Option<Binary>) -> Result<Self, CliError> {
        let refuse = |message: &str| CliError::user(format!("`{}` {message}", machine.target));
        let Some(node) = survey.local_node() else {
            return Err(refuse("is not part of a cluster").hint("add it with `muster host add`"));
        };
        let Some((path, options)) = &survey.service else {
            return Err(refuse("does not run the agent as a systemd service")
                .hint("run `muster agent install` there, or replace the binary by hand"));
        };
        let id = node.id.clone();
        let is_current =
            new.as_ref().is_some_and(|new| survey.service_hash.as_ref() == Some(&new.hash));
        let (path, options) = (path.clone(), options.clone());
        Ok(Self { machine, id, path, options, new, is_current })
    }

    /// Runs [`REPLACE_SCRIPT`] or [`ROLLBACK_SCRIPT`].
    async fn run(&self, script: &str) -> Result<(), CliError> {
        let variables = format!("path={}; set -- {}", shell_quote(&self.path), self.options);
        self.machine.run(&format!("{variables}{RESTART_SCRIPT}{script}")).await.map(drop)
    }
}

async fn upgrade(args: &UpgradeArgs, hosts: &[Host], context: &Context) -> Result<(), CliError> {
    let client = context.client();
    for host in hosts {
        let target = &host.machine.target;
        if host.is_current {
            context.printer.say(&format!("{target} already has this binary"));
            continue;
        }
        if args.dry_run {
            context.printer.say(&format!("{target} would change"));
            continue;
        }
        let before = client.apps().await?;
        context.set_interrupt_hint("the hosts may have different versions; run the command again");
        let line = ProgressLine::new(&context.printer, target);
        let replaced = match &host.new {
            Some(program) => {
                line.set_message("copying the binary");
                let copied = copy(&host.machine, program, &format!("{}.new", host.path)).await;
                if copied.is_err() {
                    line.finish(&copied);
                    return copied;
                }
                line.set_message("restarting the agent");
                host.run(REPLACE_SCRIPT).await
            }
            None => {
                line.set_message("restoring the previous binary");
                host.run(ROLLBACK_SCRIPT).await
            }
        };
        line.set_message("waiting until the host and its apps are healthy");
        let result = match replaced {
            Ok(()) => await_healthy(&client, &host.id, &before, args.timeout).await,
            Err(error) => Err(error),
        };
        let Err(mut error) = result else {
            line.finish(&Ok(()));
            continue;
        };
        if !args.back {
            line.set_message("restoring the previous binary");
            let message = match host.run(ROLLBACK_SCRIPT).await {
                Ok(()) => format!("`{target}` is running its previous binary again"),
                Err(error) => format!("the previous binary could not be restored: {error}"),
            };
            let hint = Some(format!("see `journalctl -u muster` on `{target}`"));
            error.complaints.push(ErrorMessage { message, hint });
        }
        let result = Err(error);
        line.finish(&result);
        return result;
    }
    Ok(())
}

/// Waits until the cluster sees a host, and each app has as many ready replicas as before.
async fn await_healthy(
    client: &Client,
    host: &HostId,
    before: &[AppSummary],
    limit: Duration,
) -> Result<(), CliError> {
    let start = Instant::now();
    loop {
        let wrong = match regressions(client, host, before).await {
            Ok(None) => return Ok(()),
            Ok(Some(wrong)) => wrong,
            Err(error) if is_transient(&error) => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        if start.elapsed() >= limit {
            let time = show::elapsed(limit);
            return Err(CliError::cluster(format!("not healthy within {time}: {wrong}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns what is worse than before.
async fn regressions(
    client: &Client,
    host: &HostId,
    before: &[AppSummary],
) -> Result<Option<String>, ClientError> {
    let nodes = client.nodes().await?;
    if !nodes.iter().any(|node| node.id == *host && node.liveness == Liveness::Alive) {
        return Ok(Some("the other hosts cannot see it".to_owned()));
    }
    let apps = client.apps().await?;
    let worse = apps.iter().find(|app| {
        let before = before.iter().find(|one| one.app == app.app);
        before.is_some_and(|before| app.ready < before.ready.min(app.wanted))
    });
    Ok(worse.map(|app| format!("app `{}` has {} of {} replicas", app.app, app.ready, app.wanted)))
}
