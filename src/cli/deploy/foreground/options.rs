//! Options of `muster up` for the foreground, and the output that they select.

use std::collections::BTreeSet;

use crate::Context;
use crate::deploy::lifecycle;
use crate::errors::CliError;
use crate::ui::logs::{Output, Prefixes, Style};
use crate::ui::printer;
use muster_api::edits::OnExit;
use muster_api::{LogsQuery, edits};
use muster_model::{ReplicaId, Replicas, Revision, ServiceName};

const HEADING: &str = "Output options";

/// Options that keep `muster up` in the foreground.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct OutputArgs {
    /// Print the output of this service instead of all; can be repeated
    #[arg(long, value_name = "SERVICE", help_heading = HEADING,
          conflicts_with_all = ["detach", "wait", "attach_dependencies"])]
    attach: Vec<String>,
    /// Also print the output of dependencies
    #[arg(long, help_heading = HEADING, conflicts_with_all = ["detach", "wait"])]
    attach_dependencies: bool,
    /// Do not print the output of this service; can be repeated
    #[arg(long, value_name = "SERVICE", help_heading = HEADING)]
    no_attach: Vec<String>,
    /// Stop the services when a container exits, and return its exit code
    #[arg(long, help_heading = HEADING, conflicts_with_all = ["detach", "wait"])]
    abort_on_container_exit: bool,
    /// Stop the services when a container fails, and return its exit code
    #[arg(long, help_heading = HEADING,
          conflicts_with_all = ["detach", "wait", "abort_on_container_exit"])]
    abort_on_container_failure: bool,
    /// Return the exit code of this service. Implies `--abort-on-container-exit`
    #[arg(long, value_name = "SERVICE", help_heading = HEADING,
          conflicts_with_all = ["detach", "wait"])]
    pub(super) exit_code_from: Option<String>,
    /// Print the time of each line
    #[arg(long, help_heading = HEADING)]
    timestamps: bool,
    /// Do not print the name of the replica
    #[arg(long, help_heading = HEADING)]
    no_log_prefix: bool,
    /// Do not colour names
    #[arg(long, help_heading = HEADING)]
    no_color: bool,
    /// Print the output. The only keyboard shortcut is Ctrl-C
    #[arg(long, value_name = "YES", help_heading = HEADING, num_args = 0..=1,
          require_equals = true, default_missing_value = "true")]
    menu: Option<bool>,
    /// Seconds until a process that does not stop is killed [default: `stop_grace_period`]
    #[arg(short = 't', value_name = "SECONDS", help_heading = HEADING,
          value_parser = lifecycle::parse_grace)]
    pub(super) grace: Option<u32>,
}

impl OutputArgs {
    /// Returns true if the command stays in the foreground.
    pub(crate) fn is_requested(&self) -> bool {
        let Self { attach, no_attach, exit_code_from, .. } = self;
        !attach.is_empty()
            || !no_attach.is_empty()
            || exit_code_from.is_some()
            || self.attach_dependencies
            || self.abort_on_container_exit
            || self.abort_on_container_failure
            || self.timestamps
            || self.no_log_prefix
            || self.menu == Some(true)
    }

    /// Returns what happens when a container exits.
    pub(crate) fn on_exit(&self) -> OnExit {
        if self.abort_on_container_failure {
            return OnExit::StopAfterFailure;
        }
        let stops = self.abort_on_container_exit || self.exit_code_from.is_some();
        if stops { OnExit::Stop } else { OnExit::Continue }
    }

    /// Returns the services whose output is printed. `selected` has the services on the command line; empty means all.
    ///
    /// # Errors
    ///
    /// If an option names a service that is not in the revision.
    pub(super) fn attached_services(
        &self,
        revision: &Revision,
        selected: &[String],
        silent: &BTreeSet<ServiceName>,
    ) -> Result<BTreeSet<ServiceName>, CliError> {
        for name in self.attach.iter().chain(&self.exit_code_from) {
            if !revision.deployments.contains_key(&ServiceName::new(name)) {
                return Err(edits::no_service(revision, name).into());
            }
        }
        let chosen = if self.attach.is_empty() { selected } else { &self.attach };
        let is_chosen = |name: &ServiceName| {
            chosen.is_empty()
                || self.attach_dependencies
                || chosen.iter().any(|one| one == name.as_str())
        };
        let is_silent = |name: &ServiceName| {
            self.attach.is_empty() && silent.contains(name)
                || self.no_attach.iter().any(|one| one == name.as_str())
        };
        let names = revision.deployments.keys();
        Ok(names.filter(|name| is_chosen(name) && !is_silent(name)).cloned().collect())
    }

    /// Returns the output of these services.
    pub(super) fn output<'c>(
        &self,
        revision: &Revision,
        services: &BTreeSet<ServiceName>,
        context: &'c Context,
    ) -> Output<'c> {
        let mut prefixes = Prefixes::new(Style {
            prefixes: !self.no_log_prefix,
            coloured: !self.no_color && printer::stdout_has_colours(),
        });
        for (service, deployment) in &revision.deployments {
            let count = match deployment.replicas {
                Replicas::Count(count) if services.contains(service) => count,
                Replicas::Count(_) | Replicas::Global => 0,
            };
            for index in 1..=count {
                let (app, service) = (revision.app.clone(), service.clone());
                prefixes.register(&ReplicaId { app, service, index });
            }
        }
        let query = LogsQuery {
            services: services.iter().cloned().collect(),
            follow: true,
            timestamps: self.timestamps,
            ..LogsQuery::new(revision.app.clone())
        };
        Output::new(query, None, prefixes, context)
    }
}
