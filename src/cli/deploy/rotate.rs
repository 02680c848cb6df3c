//! `muster secret rotate` and `muster configs rotate`: replaces the content, and updates the apps
//! that use it.

use std::collections::BTreeMap;
use std::time::Duration;

use data_encoding::BASE64;
use serde::Serialize;

use super::load;
use super::stored::{InputArgs, Scope, of_kind, report, report_outdated, variable};
use super::submit::{self, ApplyOutput, Wait, apply};
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::{Context, args};
use muster_api::{StoreRequest, StoredChanged, SubmitRequest};
use muster_model::{AppName, Revision, RevisionId, SealedRevision, StoredKind, StoredName};

#[derive(Debug, clap::Args)]
pub(crate) struct RotateArgs {
    /// Name in Compose files
    name: String,
    #[command(flatten)]
    input: InputArgs,
    /// Do not update apps until their next `muster up`
    #[arg(long)]
    no_update: bool,
    /// Do not wait until the apps are updated
    #[arg(short, long, conflicts_with = "no_update")]
    detach: bool,
    /// Maximum time to wait for each app
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    timeout: Duration,
    #[command(flatten)]
    dry_run: DryRun,
}

/// An app to update.
struct Update {
    app: AppName,
    revision: SealedRevision,
    /// The revision that the plan is based on.
    base: Option<RevisionId>,
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct RotateOutput {
    stored: StoredChanged,
    apps: Vec<ApplyOutput>,
}

pub(crate) async fn run(scope: &Scope, args: RotateArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let RotateArgs { name, input, no_update, detach, timeout, dry_run } = args;
    let (kind, name) = (scope.kind, scope.name(&name)?);
    let content = input.read(&name, context).await?;
    let client = context.client();
    let mut all = of_kind(kind, context).await?.into_iter();
    let of_file = all.find(|file| file.name == name).map(|file| file.apps);
    let users = of_file.or(variable(&name, context).await?.map(|one| one.apps));
    if users.is_none() && dry_run.is_set() {
        let hint = format!("list them with `{} ls`", kind.command());
        return Err(CliError::user(format!("there is no {name}")).hint(hint));
    }
    let apps = users.unwrap_or_default();
    let command = format!("{kind} rotate {}", name.name);
    let mut updates = Vec::new();
    for app in apps.iter().filter(|_| !no_update) {
        let current = client.revision(app).await?;
        let mut revision = load::with_origin(load::edit_revision(&current)?, &command);
        replace(&mut revision, &name, &content);
        let revision = revision.into();
        let preview = client.plan(&revision, true).await?;
        let will = if dry_run.is_set() { "would" } else { "will" };
        context.printer.say(&format!("app `{app}` {will} be updated:"));
        submit::show_plan(&preview, context)?;
        updates.push(Update { app: app.clone(), revision, base: preview.from });
    }
    if dry_run.is_set() {
        let mut changes = vec![format!("replace the content of {name}")];
        changes.extend(updates.iter().map(|update| format!("update app `{}`", update.app)));
        return dry_run::finish(&changes, context);
    }
    context.set_interrupt_hint(format!(
        "the new {kind} may have been stored; apply it with `muster up`"
    ));
    let request =
        StoreRequest { name: name.clone(), content, labels: BTreeMap::new(), replace: true };
    let stored = client.store(&request).await?;
    match stored.changed {
        true => report(stored, &format!("the new content of {name} is stored"), context),
        false => context.printer.say(&format!("{name} already has this content")),
    }
    if no_update {
        report_outdated(&apps, kind, context);
    }
    let wait = Wait::from_flags(detach, timeout);
    let mut applied = Vec::new();
    for Update { app, revision, base } in updates {
        let request = SubmitRequest::new(revision, base, command.clone()).retrying();
        let result = apply(context, &client, request, wait).await;
        if result.is_err() {
            // Content that breaks one app would probably break the others.
            report_outdated(&apps[applied.len() + 1..], kind, context);
        }
        let output = result?;
        submit::report(&output, app.as_str(), context);
        applied.push(output);
    }
    context.print_if_json(&RotateOutput { stored, apps: applied })?;
    Ok(Outcome::Done)
}

/// Replaces the content of a config, secret or variable in a revision.
fn replace(revision: &mut Revision, name: &StoredName, content: &str) {
    if name.kind == StoredKind::Variable {
        return replace_variable(revision, name, content);
    }
    for file in revision.files_mut().filter(|file| file.stored_name().as_ref() == Some(name)) {
        content.clone_into(&mut file.content);
    }
}

fn replace_variable(revision: &mut Revision, name: &StoredName, content: &str) {
    let (project, name) = name.as_variable();
    let new = BASE64.decode(content.as_bytes()).unwrap_or_default();
    for (_, deployment) in revision.all_deployments_mut() {
        deployment.for_each_container(|container| {
            let secrets = &mut container.secret_variables;
            if let Some(value) = secrets.values.get_mut(name) {
                *value = String::from_utf8_lossy(&new).into_owned();
                secrets.of_cluster.retain(|other| project.is_none() || other != name);
            }
        });
    }
}
