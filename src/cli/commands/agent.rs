//! `muster agent`.

pub(crate) mod install;
pub(crate) mod unit;

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use crate::errors::{CliError, CliResult, Outcome};
use crate::{Context, args};
use futures_util::future::LocalBoxFuture;
use muster_api::ApiError;
use muster_compose::project::parse_bytes;
use muster_runtime::config::{
    AgentConfig, DEFAULT_DATA_DIR, DEFAULT_DOCKER, DEFAULT_METRICS, DEFAULT_PORT, KeepLogs,
    StateKeyChoice,
};
use muster_runtime::telemetry::{self, LogFormat};

/// Format of an agent's log.
#[derive(Debug, Clone, Copy, Default, clap::ValueEnum)]
pub(crate) enum LogFormatArg {
    #[default]
    Human,
    Json,
}

/// Run this host's agent in the foreground
#[derive(Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct AgentArgs {
    #[command(flatten)]
    pub(crate) run: RunArgs,
    #[command(subcommand)]
    command: Option<AgentCommand>,
}

#[derive(Debug, clap::Subcommand)]
enum AgentCommand {
    Install(install::InstallArgs),
    Uninstall(install::UninstallArgs),
}

impl AgentArgs {
    /// Returns true if the agent runs in this process.
    pub(crate) fn is_daemon(&self) -> bool {
        self.command.is_none()
    }
}

/// How an agent runs.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Folder for its state
    #[arg(long, value_name = "FOLDER", env = "MUSTER_DATA_DIR", default_value = DEFAULT_DATA_DIR)]
    pub(crate) data_dir: PathBuf,
    /// File with the key that encrypts the state, or `none` for plaintext [default: /etc/muster/state.key]
    ///
    /// Created if it does not exist. For another `--data-dir`, the default is FOLDER.key. A systemd credential named
    /// `state-key` takes precedence. `none` also decrypts existing state, which a muster without encryption needs.
    #[arg(long, value_name = "FILE", env = "MUSTER_STATE_KEY")]
    pub(crate) state_key: Option<PathBuf>,
    /// Docker's address [default: `DOCKER_HOST`, else unix:///var/run/docker.sock]
    #[arg(long, value_name = "ADDRESS", env = "MUSTER_DOCKER")]
    pub(crate) docker: Option<String>,
    /// UDP address for other agents; `0.0.0.0` means all IPv4 and IPv6 addresses
    #[arg(long, value_name = "ADDRESS:PORT", env = "MUSTER_LISTEN",
          default_value_t = SocketAddr::from(([0, 0, 0, 0], DEFAULT_PORT)))]
    pub(crate) listen: SocketAddr,
    /// Serve metrics for Prometheus at `/metrics` on a TCP address; a port alone means 127.0.0.1
    ///
    /// There is no authentication: everybody who reaches the address can read the names of apps,
    /// services and hosts. The agent's socket always serves metrics too.
    #[arg(long, value_name = "[ADDRESS:]PORT", env = "MUSTER_METRICS", value_parser = parse_address,
          num_args = 0..=1, require_equals = false, default_missing_value = DEFAULT_METRICS)]
    pub(crate) metrics: Option<SocketAddr>,
    /// How long to keep images that no container uses and no revision needs, or `forever`
    ///
    /// Only images that muster pulled, copied or built. While less than 15 % of the disk is free,
    /// they are removed at once. The default is a week.
    #[arg(long, value_name = "TIME", env = "MUSTER_KEEP_IMAGES", default_value = "168h",
          value_parser = parse_retention)]
    pub(crate) keep_images: ImageRetention,
    /// How long to keep the output of removed containers
    #[arg(long, value_name = "TIME", env = "MUSTER_KEEP_LOGS", default_value = "7d",
          value_parser = args::duration)]
    pub(crate) keep_logs: Duration,
    /// How much of that output to keep for each service; `0` keeps none
    #[arg(long, value_name = "SIZE", env = "MUSTER_KEEP_LOGS_SIZE", default_value = "20MB",
          value_parser = parse_size)]
    pub(crate) keep_logs_size: u64,
    /// Maximum bytes per second for copying images to and from other hosts, such as `2MB`; `0` is unlimited
    #[arg(long, value_name = "SIZE", env = "MUSTER_IMAGE_RATE", default_value = "0",
          value_parser = parse_size)]
    pub(crate) image_rate: u64,
    /// Never ask the router to forward a port with PCP, NAT-PMP or UPnP
    ///
    /// By default, a host behind NAT asks when its traffic to another host has to be relayed.
    #[arg(long, env = "MUSTER_NO_PORT_MAPPING", value_parser = clap::builder::FalseyValueParser::new())]
    pub(crate) no_port_mapping: bool,
    /// Format of its log
    #[arg(long, value_enum, value_name = "FORMAT", default_value_t)]
    pub(crate) log_format: LogFormatArg,
    /// Leave the terminal's session; used by `muster up`
    #[arg(long, hide = true)]
    detached: bool,
}

/// How long unneeded images are kept; `None` means forever.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ImageRetention(pub(crate) Option<Duration>);

fn parse_retention(text: &str) -> Result<ImageRetention, String> {
    match text {
        "forever" => Ok(ImageRetention(None)),
        time => args::duration(time).map(|time| ImageRetention(Some(time))),
    }
}

fn parse_size(text: &str) -> Result<u64, String> {
    parse_bytes(text)
        .ok_or_else(|| format!("invalid size `{text}`: use a number with a unit, such as `20MB`"))
}

/// Parses `7401` or `192.0.2.1:7401`.
fn parse_address(text: &str) -> Result<SocketAddr, String> {
    if let Ok(port) = text.parse::<u16>() {
        return Ok(SocketAddr::from(([127, 0, 0, 1], port)));
    }
    text.parse().map_err(|_| {
        format!("invalid address `{text}`: use a port, or an address such as `127.0.0.1:7401`")
    })
}

/// The agent's entry points. The binary passes them in, so that this crate does not depend on the agent.
#[derive(Debug, Clone, Copy)]
pub struct AgentEntry {
    /// Runs the agent until it receives a signal.
    pub run: fn(AgentConfig) -> LocalBoxFuture<'static, Result<(), ApiError>>,
    /// Stops the ingress of the agent with this data folder.
    pub stop_ingress: fn(PathBuf) -> LocalBoxFuture<'static, ()>,
}

pub(crate) async fn run(args: AgentArgs, entry: AgentEntry, context: &Context) -> CliResult {
    match args.command {
        None => serve(args.run, entry, context).await,
        Some(AgentCommand::Install(args)) => install::install(&args, context).await,
        Some(AgentCommand::Uninstall(args)) => install::uninstall(&args, entry, context).await,
    }
}

async fn serve(args: RunArgs, entry: AgentEntry, context: &Context) -> CliResult {
    if args.detached {
        rustix::process::setsid()
            .map_err(|error| CliError::cluster(format!("cannot leave the session: {error}")))?;
    }
    let format = match args.log_format {
        LogFormatArg::Human => LogFormat::Human { colours: context.printer.has_colours() },
        LogFormatArg::Json => LogFormat::Json,
    };
    telemetry::init(format, telemetry::filter_from_environment().as_deref())
        .map_err(|error| CliError::user(telemetry::chain(&error)))?;
    let docker = args.docker.or_else(|| std::env::var("DOCKER_HOST").ok());
    let config = AgentConfig {
        data_dir: args.data_dir,
        state_key: args.state_key.as_deref().map(StateKeyChoice::from).unwrap_or_default(),
        socket: context.socket.clone(),
        docker: docker.filter(|docker| !docker.is_empty()).unwrap_or(DEFAULT_DOCKER.to_owned()),
        listen: args.listen,
        metrics: args.metrics,
        keep_images: args.keep_images.0,
        keep_logs: KeepLogs { age: args.keep_logs, size: args.keep_logs_size },
        image_rate: NonZeroU64::new(args.image_rate),
        port_mapping: !args.no_port_mapping,
    };
    let result = (entry.run)(config).await;
    result.map_err(|error| CliError::cluster(error.message).hint_if(error.hint))?;
    Ok(Outcome::Done)
}
