//! Makes `muster run` use the Compose file as it is now. If the service differs from the deployed service, the app gets
//! a job with its container until the next `up`.

use super::desired::DesiredApp;
use super::submit::{Wait, apply};
use super::{dependencies, folders, load};
use crate::Context;
use crate::commands::image::registry;
use crate::errors::{CliError, if_found};
use muster_api::SubmitRequest;
use muster_api::client::Client;
use muster_api::edits::one_off;
use muster_model::{Extras, Intent, Replicas, Revision, SealedRevision, ServiceName};

/// Deploys what a run of a service needs, and returns the service or job to run. `wanted` has only that service and the
/// dependencies to start.
///
/// # Errors
///
/// If the change is refused.
pub(crate) async fn prepare(
    wanted: &DesiredApp,
    service: &ServiceName,
    extras: &mut Extras,
    context: &Context,
) -> Result<ServiceName, CliError> {
    let (client, file) = (context.client(), &wanted.translation.revision);
    let winner = if_found(client.revision(&file.app).await)?;
    let current = winner.as_ref().filter(|winner| winner.intent == Intent::Run);
    let current = current.map(load::edit_revision).transpose()?;
    let mut revision = match &current {
        Some(current) => load::with_origin(current.clone(), "run"),
        None => Revision { deployments: Default::default(), ..file.clone() },
    };
    one_off::start_dependencies(&mut revision, file, service);
    one_off::remove_job(&mut revision, service);
    let mut name = service.clone();
    let deployed = current.as_ref().filter(|current| current.deployments.contains_key(service));
    let differs = match deployed {
        Some(current) => differs(current, wanted, service, &client).await?,
        None => true,
    };
    let own = file.deployments.get(service);
    // The agent explains why a service that shares a network cannot run.
    if let Some(own) = own.filter(|own| differs && own.joins.is_none()) {
        if extras.use_aliases {
            return Err(CliError::user(format!(
                "`{service}` is not deployed as it is in the file"
            ))
            .hint(format!("run `muster up {service}` first, or omit `--use-aliases`")));
        }
        extras.ports.extend(own.ports.iter().filter(|_| extras.service_ports).cloned());
        name = one_off::add_job(&mut revision, file, service).unwrap_or(name);
    }
    let is_same = |current: &Revision| {
        (&current.deployments, &current.jobs) == (&revision.deployments, &revision.jobs)
    };
    let has_changed = current.as_ref().is_none_or(|current| !is_same(current));
    let revision = SealedRevision::from(revision);
    if has_changed {
        registry::share(&revision, &client, context).await?;
    }
    folders::send(wanted, &revision, &client, context).await?;
    if has_changed {
        let request = SubmitRequest::new(revision, winner.map(|it| it.id().clone()), "run");
        let mut source = wanted.source.clone().filter(|_| current.is_none()).map(Box::new);
        source.iter_mut().for_each(|source| source.deduplicate(&request.revision));
        let (folder, source) = (Some(wanted.folder.clone()), source.filter(|it| it.fits()));
        let request = SubmitRequest { folder, source, ..request };
        apply(context, &client, request, Wait::No).await?;
        context.set_interrupt_hint("nothing was run");
    }
    dependencies::await_all(file, service, context).await?;
    Ok(name)
}

/// Returns true if `up` would change the replicas of a service. Only the agent knows, because it adds stored secrets and
/// the images that `muster pull` has found.
async fn differs(
    current: &Revision,
    wanted: &DesiredApp,
    service: &ServiceName,
    client: &Client,
) -> Result<bool, CliError> {
    let file = &wanted.translation.revision;
    let [old, new] = [current, file].map(|revision| revision.deployments.get(service));
    if old.is_some_and(|old| old.replicas == Replicas::Count(0)) {
        return Ok(old.map(|old| &old.container) != new.map(|new| &new.container));
    }
    let mut next = one_off::with_file_spec(current.clone(), file, service);
    "plan".clone_into(&mut next.origin.command);
    Ok(client.plan_project(&next.into(), &wanted.folder).await?.changes_replicas_of(service))
}
