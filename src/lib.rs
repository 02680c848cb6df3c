//! `muster` runs a Docker Compose file, as it is, on several machines.
//!
//! Each layer is a crate in its own folder, and ARCHITECTURE.md describes them. This crate re-exports them for other
//! programs, and connects the command line to the agent. The agent and its layers only exist on Linux.

#[cfg(target_os = "linux")]
pub use muster_agent as agent;
pub use muster_api as api;
pub use muster_compose as compose;
pub use muster_dashboard as dashboard;
pub use muster_docker as docker;
pub use muster_doctor as doctor;
#[cfg(target_os = "linux")]
pub use muster_ingress as ingress;
pub use muster_kubernetes as kubernetes;
pub use muster_logic as logic;
pub use muster_model as model;
#[cfg(target_os = "linux")]
pub use muster_network as network;
#[cfg(target_os = "linux")]
pub use muster_network::overlay;
pub use muster_runtime::{config, supervisor, telemetry, version};
pub use muster_swarm as swarm;
pub use muster_translate as translate;

/// The command line, with the agent that `muster agent` runs.
pub mod cli {
    use self::ui::printer::Printer;
    use muster_cli::errors::{CliError, Outcome};
    pub use muster_cli::*;
    use tokio::runtime::Runtime;

    #[cfg(target_os = "linux")]
    const AGENT: AgentEntry =
        AgentEntry { run: muster_agent::start, stop_ingress: muster_agent::stop_ingress };
    #[cfg(not(target_os = "linux"))]
    const AGENT: AgentEntry = AgentEntry;

    /// Runs a command. Ctrl-C ends it immediately. Returns the printer, and an error that is not printed yet.
    pub async fn run(cli: Cli, printer: Printer) -> (Printer, Result<Outcome, CliError>) {
        run_with(AGENT, cli, printer).await
    }

    /// Runs a command on a runtime, as [`run()`] does.
    pub fn run_on(
        runtime: &Runtime,
        cli: Cli,
        printer: Printer,
    ) -> (Printer, Result<Outcome, CliError>) {
        runtime.block_on(run(cli, printer))
    }
}
