//! `muster ingress serve`.

use std::time::Duration;

use crate::Context;
use crate::deploy::load;
use crate::deploy::submit::{Wait, apply};
use crate::errors::{CliError, CliResult, Outcome};
use muster_api::{SubmitRequest, edits};
use muster_model::{AppName, SERVE_COMMAND};

/// Maximum time until the cluster has applied the change. It starts no container.
const APPLY_TIMEOUT: Duration = Duration::from_secs(60);

/// Serve an app that ran behind your own reverse proxy
///
/// muster does not serve the Traefik or Caddy labels of such an app, even after the proxy is gone. This command hands
/// its addresses over to muster. Only the protection in the labels applies then, not what the proxy's own configuration
/// added, such as a login on an entry point. No container is restarted.
#[derive(Debug, clap::Args)]
pub(super) struct ServeArgs {
    /// Name of the app, see `muster ingress ls`
    app: String,
}

pub(super) async fn run(args: ServeArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let (app, client) = (AppName::new(args.app), context.client());
    let current = client.revision(&app).await?;
    edits::check_running(&current)?;
    let revision = load::with_origin(load::edit_revision(&current)?, SERVE_COMMAND);
    let request = SubmitRequest::new(revision, Some(current.id().clone()), SERVE_COMMAND);
    let applied = apply(context, &client, request, Wait::Started(APPLY_TIMEOUT)).await?;
    context.print_if_json(&applied)?;
    let mut sites = client.web_addresses().await?.sites;
    sites.retain(|site| site.app == app);
    if let Some(reason) = sites.iter().find_map(|site| site.withheld.as_ref()) {
        let hint = "stop the program that listens on port 80 or 443 there first; all other hosts \
                    serve the addresses now";
        // Other reasons, such as a missing middleware, include their remedy.
        let error = CliError::user(reason);
        return Err(if reason.contains(SERVE_COMMAND) { error.hint(hint) } else { error });
    }
    sites.dedup_by(|later, first| later.host == first.host);
    let hosts: Vec<String> = sites.iter().map(|site| format!("`{}`", site.host)).collect();
    context.printer.say(&format!("app `{app}`: muster serves {}", hosts.join(", ")));
    Ok(Outcome::Done)
}
