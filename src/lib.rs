//! `muster` runs a Docker Compose file, as it is, on several machines.
//!
//! Programs can [load](compose::load) a project, [translate](translate::translate) it into a revision,
//! [export](kubernetes::export) it to Kubernetes, and manage a cluster with the [client](api::client::Client) of its
//! API. docs/reference/library.md has an example, and says what stays compatible.
//!
//! Each layer is a crate in its own folder, and ARCHITECTURE.md describes them. This crate also connects the command
//! line to the agent, which only exists on Linux.

pub use muster_api as api;
pub use muster_compose as compose;
pub use muster_kubernetes as kubernetes;
pub use muster_model as model;
pub use muster_translate as translate;

// Internals that releases have exported. Add none.
#[cfg(target_os = "linux")]
#[doc(hidden)]
pub use {
    muster_agent as agent, muster_ingress as ingress, muster_network as network,
    muster_network::overlay,
};
#[doc(hidden)]
pub use {
    muster_dashboard as dashboard, muster_docker as docker, muster_doctor as doctor,
    muster_logic as logic,
    muster_runtime::{config, supervisor, telemetry, version},
    muster_swarm as swarm,
};

/// The command line, with the agent that `muster agent` runs.
#[doc(hidden)]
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
