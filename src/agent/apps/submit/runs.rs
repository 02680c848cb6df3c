//! Checks the ports and the name of a one-off container.

use std::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::errors::refused;
use muster_api::ApiError;
use muster_logic::core::Core;
use muster_logic::plan::targets::run_ports;
use muster_model::{AppName, Extras, PublishedPort, ServiceName};
use muster_views::too_old;

impl Cluster {
    /// Checks that the ports of a new one-off container are available.
    ///
    /// # Errors
    ///
    /// If another container of the app, another app or another program uses one.
    pub(crate) async fn check_run_ports(
        &self,
        app: &AppName,
        service: &ServiceName,
        extras: &Extras,
    ) -> Result<(), ApiError> {
        let (name, service, extras) = (app.clone(), service.clone(), extras.clone());
        let found = self.core.query(move |core| {
            let revision = core.state().winner(&name);
            let ports = revision.map(|revision| run_ports(revision, &service, &extras));
            let wanted: BTreeSet<PublishedPort> = ports.into_iter().flatten().collect();
            let user = user_of(core, &name, &wanted);
            (wanted, user)
        });
        let (wanted, user) = found.await?;
        if wanted.is_empty() {
            return Ok(());
        }
        if let Some((port, user)) = user {
            let (published, protocol) = (port.published, port.protocol.as_str());
            let message = format!("port {published}/{protocol} is already published by {user}");
            return Err(ApiError::user(message).hint("stop it, or publish another port"));
        }
        let refusals = self.unavailable_ports(app.clone(), wanted).await?;
        match refusals.into_iter().next() {
            Some(refusal) => Err(refused(refusal)),
            None => Ok(()),
        }
    }
}

/// Returns one of these ports that a container of the app publishes, and describes the container.
fn user_of(
    core: &Core,
    app: &AppName,
    wanted: &BTreeSet<PublishedPort>,
) -> Option<(PublishedPort, String)> {
    let clash = |ports: &[PublishedPort]| {
        wanted.iter().find(|wanted| ports.iter().any(|port| wanted.collides(port))).cloned()
    };
    let revision = core.state().winner(app)?;
    let mut services =
        revision.deployments.iter().filter(|(_, deployment)| deployment.held.is_none());
    let service = services.find_map(|(name, deployment)| Some((clash(&deployment.ports)?, name)));
    if let Some((port, name)) = service {
        return Some((port, format!("service `{name}`")));
    }
    let mut runs = core.state().plan(app)?.open_runs();
    runs.find_map(|(assignment, run)| {
        let ports = run_ports(revision, &run.of, &run.variant.extras);
        let replica = &assignment.replica;
        Some((clash(&ports)?, format!("`{}/{}`", replica.service, replica.index)))
    })
}

/// Checks that all hosts support the settings of a one-off container, and that its name is free.
///
/// # Errors
///
/// If a host runs an older version, which would ignore them, or another container has the name.
pub(crate) fn check_extras(core: &Core, extras: &Extras) -> Result<(), ApiError> {
    if !extras.is_recent() {
        return Ok(());
    }
    if let Some((_, facts)) = core.state().hosts().find(|(_, facts)| !facts.runs_extras) {
        return Err(too_old(&facts.name));
    }
    let Some(name) = &extras.name else { return Ok(()) };
    for plan in core.state().plans() {
        let mut runs = plan.runs.iter().flat_map(|(service, runs)| {
            runs.runs.iter().map(move |(number, run)| (service, number, run))
        });
        let occupant = runs.find(|(_, _, run)| run.variant.extras.name.as_ref() == Some(name));
        if let Some((service, number, _)) = occupant {
            let message =
                format!("container name `{name}` is already in use by `{service}/{number}`");
            let hint = format!("remove it with `muster job rm {service} {number}`, or use `--rm`");
            return Err(ApiError::user(message).hint(hint));
        }
    }
    Ok(())
}
