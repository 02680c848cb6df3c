//! Selects the services to run: those without a profile, with an active profile, or named
//! explicitly.

use std::collections::{BTreeMap, BTreeSet};

use indexmap::IndexMap;
use serde_json::Value as Json;

use super::LoadOptions;
use super::project::{Project, Service};
use crate::suggest::nearest;

/// Moves services without an active profile to `disabled_services`.
pub(crate) fn apply(project: &mut Project, options: &LoadOptions) {
    let active = active(options, &project.environment);
    let all = active.iter().any(|profile| profile == "*");
    let runs = |service: &Service| {
        all || service.profiles.is_empty()
            || service.profiles.iter().any(|profile| active.contains(profile))
    };
    let services = std::mem::take(&mut project.services);
    (project.services, project.disabled_services) =
        services.into_iter().partition(|(_, service)| runs(service));
    project.jobs.retain(|_, job| {
        let named = job.get("profiles").and_then(Json::as_array).filter(|named| !named.is_empty());
        let is_active = |name: &Json| active.iter().any(|one| name == one.as_str());
        all || named.is_none_or(|named| named.iter().any(is_active))
    });
}

/// A requested service that does not exist or is disabled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no service `{name}`")]
pub struct NoService {
    /// Its name.
    pub name: String,
    /// What to do about it.
    pub hint: String,
}

/// Keeps only the named services and their dependencies. The others become disabled.
///
/// # Errors
/// If a service is missing or disabled. The project is unchanged then.
pub fn select(project: &mut Project, names: &[String]) -> Result<(), NoService> {
    let mut wanted: BTreeSet<String> = BTreeSet::new();
    let mut open: Vec<String> = names.to_vec();
    while let Some(name) = open.pop() {
        if wanted.contains(&name) {
            continue;
        }
        let Some(service) = project.services.get(&name) else {
            let hint = not_found_hint(&name, project);
            return Err(NoService { name, hint });
        };
        let needed = service.depends_on.iter().filter(|(target, dependency)| {
            dependency.required || project.services.contains_key(*target)
        });
        open.extend(needed.map(|(target, _)| target.clone()));
        wanted.insert(name);
    }
    let services = std::mem::take(&mut project.services);
    let (kept, left): (IndexMap<_, _>, IndexMap<_, _>) =
        services.into_iter().partition(|(name, _)| wanted.contains(name));
    project.services = kept;
    project.disabled_services.extend(left);
    for service in project.services.values_mut() {
        service.depends_on.retain(|target, _| wanted.contains(target));
    }
    Ok(())
}

fn not_found_hint(name: &str, project: &Project) -> String {
    if let Some(hidden) = project.disabled_services.get(name) {
        return format!("enable its profile with `--profile {}`", hidden.profiles.join("` or `"));
    }
    match nearest(name, project.services.keys().map(String::as_str)) {
        Some(near) => format!("did you mean `{near}`?"),
        None => "`muster config --services` lists the services".to_owned(),
    }
}

fn active(options: &LoadOptions, environment: &BTreeMap<String, String>) -> Vec<String> {
    if !options.profiles.is_empty() {
        return options.profiles.clone();
    }
    let named = environment.get("COMPOSE_PROFILES").map(|names| names.split(','));
    let trimmed = named.into_iter().flatten().map(|name| name.trim().to_owned());
    trimmed.filter(|name| !name.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn project() -> Project {
        Project::from_canonical(serde_json::json!({"services": {
            "web": {"image": "a", "depends_on": {
                "db": {"condition": "service_started", "required": true},
                "gone": {"condition": "service_started", "required": false}}},
            "db": {"image": "b"},
            "other": {"image": "c"}}}))
        .unwrap()
    }

    #[test]
    fn select_includes_dependencies() {
        let mut project = project();
        select(&mut project, &["web".to_owned()]).unwrap();
        assert_eq!(project.services.keys().collect::<Vec<_>>(), ["web", "db"]);
        assert_eq!(project.services["web"].depends_on.keys().collect::<Vec<_>>(), ["db"]);
        assert!(project.disabled_services.contains_key("other"));
    }

    #[test]
    fn selecting_an_unknown_service_fails_without_changes() {
        let mut project = project();
        let error = select(&mut project, &["wbe".to_owned()]).unwrap_err();
        assert_eq!((&*error.name, &*error.hint), ("wbe", "did you mean `web`?"));
        assert_eq!(project.services.len(), 3);
    }
}
