//! Changes and shows the provider's settings.

use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    ApiError, Machines, Principal, ProviderChange, ProviderDecisionView, ProviderStepView,
    ProviderView,
};
use muster_logic::autoscale::hosts::decider;
use muster_logic::core::{Core, Event};
use muster_model::{Fleet, FleetStep, Provider};
use muster_runtime::subprocess::check_executable;

#[async_trait::async_trait]
impl Machines for Agent {
    async fn provider(&self) -> Result<ProviderView, ApiError> {
        self.cluster()?.core.query(view).await
    }

    async fn set_provider(
        &self,
        principal: &Principal,
        change: ProviderChange,
    ) -> Result<ProviderView, ApiError> {
        let cluster = self.cluster()?;
        let what = match &change.command {
            Some(command) => format!("node provider set {command}"),
            None if change.off => "node provider off".to_owned(),
            None => "node provider set".to_owned(),
        };
        let result = cluster.store_provider(change).await;
        self.audited(principal, what, result).await
    }
}

impl Cluster {
    /// Writes the settings to the disk of this host and another one.
    async fn store_provider(&self, change: ProviderChange) -> Result<ProviderView, ApiError> {
        let provider = self.core.query(move |core| next_provider(core, &change)).await??;
        if let Some(command) = &provider.command {
            check_executable(command).map_err(|reason| {
                ApiError::user(reason)
                    .hint("install it on this host and the others, writable by root only")
            })?;
        }
        let command = provider.command.clone();
        let delta = self.changes.apply(Event::Provider(provider)).await?;
        // The response must not depend on the next periodic check for the program.
        self.core.event(Event::Provides(command)).await;
        self.replicate(delta).await?;
        self.core.query(view).await
    }
}

/// Returns the new settings.
///
/// # Errors
///
/// If they are inconsistent.
fn next_provider(core: &Core, change: &ProviderChange) -> Result<Provider, ApiError> {
    let before = core.state().provider().cloned().unwrap_or_default();
    let millis = |seconds: Option<u64>, before| match seconds {
        Some(seconds) => seconds.saturating_mul(1000),
        None => before,
    };
    let next = Provider {
        number: before.number + 1,
        command: change.command.clone().or(before.command).filter(|_| !change.off),
        hosts_min: change.hosts_min.unwrap_or(before.hosts_min),
        hosts_max: change.hosts_max.unwrap_or(before.hosts_max),
        any_host: change.any_host.unwrap_or(before.any_host),
        pending_ms: millis(change.pending_seconds, before.pending_ms),
        empty_ms: millis(change.empty_seconds, before.empty_ms),
        pause_ms: millis(change.pause_seconds, before.pause_ms),
        join_ms: millis(change.join_seconds, before.join_ms),
        answer_ms: millis(change.answer_seconds, before.answer_ms),
    };
    next.check().map_err(|(message, hint)| ApiError::user(message).hint(hint))?;
    if next.command.is_none() && !change.off {
        return Err(ApiError::user("no provider is set")
            .hint("set its program first: `muster host provider set /etc/muster/provider`"));
    }
    Ok(next)
}

fn view(core: &Core) -> ProviderView {
    let view = core.view();
    let provider = core.state().provider().cloned().unwrap_or_default();
    let fleet = core.state().fleet().cloned().unwrap_or_default();
    let decides = decider(&view, &provider, core.state().fleet());
    let has_program = |program: &Option<String>| program.is_some() && *program == provider.command;
    let missing = view.hosts.values().filter(|host| !has_program(&host.facts.inventory.provider));
    let Provider {
        number: _,
        command,
        hosts_min,
        hosts_max,
        any_host,
        pending_ms,
        empty_ms,
        pause_ms,
        join_ms,
        answer_ms,
    } = &provider;
    let Fleet {
        number: _,
        by: _,
        setting: _,
        machines: _,
        step,
        open,
        failures,
        pause_ms: _,
        problem,
        unused: _,
        futile,
        decisions,
    } = fleet;
    let not_installed = command.as_ref().filter(|_| decides.is_none()).map(|command| {
        format!(
            "no hosts will be added: no live host has `{command}` installed and writable only by \
             root"
        )
    });
    ProviderView {
        command: command.clone(),
        hosts_min: *hosts_min,
        hosts_max: *hosts_max,
        any_host: *any_host,
        pending_seconds: pending_ms / 1000,
        empty_seconds: empty_ms / 1000,
        pause_seconds: pause_ms / 1000,
        join_seconds: join_ms / 1000,
        answer_seconds: answer_ms / 1000,
        hosts: u32::try_from(view.hosts.len()).unwrap_or(u32::MAX),
        decides: decides.map(|host| view.host_name(host)),
        lacking: missing.map(|host| host.facts.name.clone()).collect(),
        step: step.map(|FleetStep { stage, machine, host, need: _, reason }| ProviderStepView {
            stage,
            machine,
            host: host.map(|host| view.host_name(&host)),
            reason,
        }),
        open: open.into_iter().collect(),
        failures,
        problem: not_installed.or(problem),
        in_vain: futile.into_keys().collect(),
        decisions: decisions
            .into_iter()
            .map(|decision| ProviderDecisionView { at: decision.at.0, what: decision.what })
            .collect(),
    }
}
