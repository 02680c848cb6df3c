//! Reads the watch rules of a project, with the `.dockerignore` files of its services.

use std::collections::BTreeSet;
use std::path::Path;

use crate::Context;
use crate::errors::CliError;
use muster_compose::project::{Project, Service};
use muster_files::context::pack::{Source, read_ignore};
use muster_files::watch::rules::{BuildFolder, Rule};
use muster_model::{ServiceName, is_within};
use muster_os::path::with_slashes;

/// Returns the rules of the given services, or of all services if none are given.
///
/// # Errors
///
/// If a rule or `.dockerignore` file is invalid, or none of the services has a rule.
pub(super) fn rules(
    project: &Project,
    services: &BTreeSet<String>,
    context: &Context,
) -> Result<Vec<Rule>, CliError> {
    let mut rules = Vec::new();
    for (name, service) in &project.services {
        let Some(develop) = service.other.get("develop") else { continue };
        if !services.is_empty() && !services.contains(name) {
            continue;
        }
        let build = build_folder(service)?;
        for mut rule in Rule::read_all(&ServiceName::new(name), develop, build.as_ref())? {
            rule.path = real_path(&rule.path);
            if rule.action.syncs() && is_mounted(service, &rule.path) {
                context.printer.warn(&format!(
                    "`{}` is not watched for service `{name}`, which mounts it",
                    rule.path
                ));
                continue;
            }
            rules.push(rule);
        }
    }
    if rules.is_empty() {
        let message = "no service has watch rules";
        return Err(CliError::user(message).hint("add `develop.watch` to a service"));
    }
    Ok(rules)
}

/// Returns the local build context of a service, if it has one.
fn build_folder(service: &Service) -> Result<Option<BuildFolder>, CliError> {
    let Some(build) = &service.build else { return Ok(None) };
    // A remote context has no local files.
    let context = build.context.as_deref().filter(|context| Path::new(context).is_dir());
    let Some(context) = context else { return Ok(Some(BuildFolder::default())) };
    let source = Source {
        context: context.into(),
        dockerfile: Some(build.dockerfile.as_deref().unwrap_or("Dockerfile").into()),
        inline: None,
    };
    Ok(Some(BuildFolder { path: Some(real_path(context)), ignore: read_ignore(&source)? }))
}

/// Resolves links, because notifications contain real paths. A path that does not exist yet stays as it is.
fn real_path(path: &str) -> String {
    let real = Path::new(path).canonicalize().ok();
    real.and_then(|real| real.to_str().map(with_slashes)).unwrap_or_else(|| path.to_owned())
}

fn is_mounted(service: &Service, path: &str) -> bool {
    let binds = service.volumes.iter().filter(|volume| volume.bind.is_some());
    let mut sources = binds.filter_map(|volume| volume.source.as_deref());
    sources.any(|source| is_within(path, &real_path(source)))
}
