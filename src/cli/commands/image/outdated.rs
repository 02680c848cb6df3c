//! `muster image outdated`.

use std::collections::BTreeSet;

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::{self, Column};
use muster_api::{ApiError, CheckImages, ServiceImage};
use muster_model::AppName;

/// List services for which a registry has a newer image
///
/// Asks the registries for a new digest of each tag, and for newer versions with the same suffix. Pulls nothing.
#[derive(Debug, clap::Args)]
pub(super) struct OutdatedArgs {
    /// Also list the other services
    #[arg(short, long)]
    all: bool,
    /// Show the results of the last check without asking the registries
    #[arg(long)]
    cached: bool,
    /// Only these apps
    #[arg(value_name = "APP")]
    apps: Vec<String>,
}

pub(super) async fn run(args: OutdatedArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let (client, apps) =
        (context.client(), BTreeSet::from_iter(args.apps.iter().map(AppName::new)));
    if !args.cached {
        context.printer.say("asking the registries");
        match client.check_images(&CheckImages { apps: apps.clone() }).await {
            Err(error) if error.is_forbidden() => {
                context.printer.say("your role may not start a check; showing the last results");
            }
            result => result?,
        }
    }
    let mut services = client.outdated_images().await?.services;
    if let Some(app) = apps.iter().find(|app| !services.iter().any(|it| it.app == **app)) {
        return Err(ApiError::unknown_app(app).into());
    }
    services.retain(|it| apps.is_empty() || apps.contains(&it.app));
    let problems: BTreeSet<String> = services.iter().filter_map(|it| it.problem.clone()).collect();
    let summary = summary(&services);
    services.retain(|it| args.all || !it.newer().is_empty());
    if context.json || !services.is_empty() {
        let columns = ["SERVICE", "IMAGE", "NEWER", "POLICY", "STATUS"].map(Column::new);
        context.print_list(&services, |it| &it.image, &columns, row)?;
    }
    context.printer.say(&summary);
    if problems.is_empty() {
        return Ok(Outcome::Done);
    }
    problems.iter().for_each(|problem| context.printer.warn(problem));
    let error = ApiError::cluster("some images could not be checked");
    Err(CliError::from(error.hint("check the logins, and that this host can reach the registries")))
}

fn row(it: &ServiceImage) -> Vec<String> {
    let unchecked = it.checked.is_none().then_some("not checked");
    let status = it.status.as_deref().or(unchecked).unwrap_or_default();
    let (name, newer) =
        (format!("{}/{}", it.app, it.service), show::or_dash(&it.newer().join(", ")));
    vec![name, it.image.clone(), newer, it.level.as_str().to_owned(), show::or_dash(status)]
}

fn summary(services: &[ServiceImage]) -> String {
    let count = |is_it: fn(&&ServiceImage) -> bool| services.iter().filter(is_it).count();
    let counts = [
        (count(|it| !it.newer().is_empty()), "outdated"),
        (count(|it| it.checked.is_some() && it.newer().is_empty()), "up to date"),
        (count(|it| it.digest.is_none()), "built or loaded locally"),
        (count(|it| it.digest.is_some() && it.checked.is_none()), "not checked"),
    ];
    let parts = counts.iter().filter(|(n, _)| *n > 0).map(|(n, text)| format!("{n} {text}"));
    match services.len() {
        0 => "no app is running".to_owned(),
        n => format!("{}: {}", show::count(n, "service"), show::list(parts)),
    }
}
