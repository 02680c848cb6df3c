//! `muster image outdated`.

use std::collections::BTreeSet;

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show::{self, Column};
use muster_api::{ApiError, CheckImages, ServiceImage};
use muster_model::AppName;

const OUTDATED: &str = "outdated";
const UP_TO_DATE: &str = "up to date";
const UNKNOWN: &str = "unknown";
const LOCAL: &str = "built or loaded locally";
const UNCHECKED: &str = "not checked";

/// List services for which a registry has a newer image
///
/// Asks the registries for a new digest of each tag, and for newer versions of the same variant. Pulls nothing.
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
    services.retain(|it| args.all || [OUTDATED, UNKNOWN].contains(&finding(it)));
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
    let unchecked = it.checked.is_none().then_some(UNCHECKED);
    let status = it.status.as_deref().or(unchecked).unwrap_or_default();
    let (name, newer) =
        (format!("{}/{}", it.app, it.service), show::or_dash(&it.newer().join(", ")));
    vec![name, it.image.clone(), newer, it.level.as_str().to_owned(), show::or_dash(status)]
}

/// Classifies a service. Without a newer image, a status says why that is not certain.
fn finding(it: &ServiceImage) -> &'static str {
    match () {
        () if !it.newer().is_empty() => OUTDATED,
        () if it.digest.is_none() => LOCAL,
        () if it.status.is_some() || it.problem.is_some() => UNKNOWN,
        () if it.checked.is_none() => UNCHECKED,
        () => UP_TO_DATE,
    }
}

fn summary(services: &[ServiceImage]) -> String {
    let count = |text| (services.iter().filter(|it| finding(it) == text).count(), text);
    let counts = [OUTDATED, UP_TO_DATE, UNKNOWN, LOCAL, UNCHECKED].map(count);
    let parts = counts.iter().filter(|(n, _)| *n > 0).map(|(n, text)| format!("{n} {text}"));
    match services.len() {
        0 => "no app is running".to_owned(),
        n => format!("{}: {}", show::count(n, "service"), show::list(parts)),
    }
}
