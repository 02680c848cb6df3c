//! `muster scale`.

use std::time::Duration;

use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::deploy::submit::{self, Wait, apply_until};
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::DryRun;
use crate::{Context, args};
use muster_api::{SubmitRequest, edits};
use muster_model::ServiceName;

/// Set the number of replicas of a service
///
/// With `x-autoscale`, the number must be within `min` and `max`, and the rules continue from
/// there. They can add replicas at any time, and remove some after the window for removal (5
/// minutes by default).
#[derive(Debug, clap::Args)]
pub(crate) struct ScaleArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Service and number of replicas, such as `web=5`
    #[arg(required = true, value_name = "SERVICE=N", value_parser = parse_target)]
    targets: Vec<(String, u32)>,
    /// Do not wait until all replicas are running
    #[arg(short, long)]
    detach: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(crate) async fn run(args: ScaleArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    let current = client.revision(&app).await?;
    edits::check_running(&current)?;
    let expected = current.id().clone();
    let mut revision = load::with_origin(load::edit_revision(&current)?, "scale");
    for (service, count) in &args.targets {
        edits::scale(&mut revision, service, *count)?;
        if revision.deployments[&ServiceName::new(service)].autoscale.is_some() {
            let message = format!(
                "autoscaling of service `{service}` continues from {count} replicas; check it \
                 with `muster autoscale {service}`"
            );
            context.printer.say(&message);
        }
    }
    let revision = revision.into();
    let preview = client.plan(&revision, false).await?;
    if args.dry_run.is_set() {
        return submit::print_plan(&preview, context).map(|_| Outcome::Done);
    }
    submit::show_plan(&preview, context)?;
    let request = SubmitRequest::new(revision, Some(expected), "scale");
    let wait = Wait::from_flags(args.detach, args.timeout).for_dialect(context.dialect);
    let applied = apply_until(context, &client, request, wait.until_settled()).await?;
    if args.detach {
        context.printer.say(&crate::deploy::failures::status_hint(&app));
    }
    submit::finish(&applied, app.as_str(), context)?;
    Ok(Outcome::Done)
}

/// Parses `web=5`.
pub(crate) fn parse_target(text: &str) -> Result<(String, u32), String> {
    let invalid =
        || format!("invalid target `{text}`: use a service and a number, such as `web=5`");
    let (service, count) = text.split_once('=').ok_or_else(invalid)?;
    let count: u32 = count.parse().map_err(|_| invalid())?;
    if service.is_empty() {
        return Err(invalid());
    }
    edits::check_count(count).map_err(|error| error.message)?;
    Ok((service.to_owned(), count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_parses_as_name_and_count() {
        assert_eq!(parse_target("web=5"), Ok(("web".to_owned(), 5)));
        assert_eq!(parse_target("web=0"), Ok(("web".to_owned(), 0)));
        for wrong in ["web", "=5", "web=", "web=-1", "web=many", "web=10001"] {
            assert!(parse_target(wrong).is_err(), "{wrong}");
        }
    }
}
