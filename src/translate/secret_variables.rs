//! Gives each container the secret variables that it refers to, and refuses references that no host would fill in.

use std::collections::BTreeSet;

use data_encoding::BASE64;

use crate::{Build, Notes, SecretSource, Verdict};
use muster_compose::project::Project;
use muster_compose::secrets::first_secret;
use muster_model::{ContainerSpec, Revision, SECRET_REFERENCE_PREFIX, is_stored_id};

pub(super) fn attach(
    project: &Project,
    revision: &mut Revision,
    builds: &[Build],
    notes: &mut Notes,
) {
    let path = |service: &str| match project.services.contains_key(service) {
        true => format!("services.{service}"),
        false => format!("jobs.{service}"),
    };
    let mut reported = BTreeSet::new();
    for (service, deployment) in revision.all_deployments_mut() {
        deployment.for_each_container(|container| {
            for (reason, remedy) in add_values(project, container) {
                if reported.insert(reason.clone()) {
                    notes.add(path(service.as_str()), Verdict::Refused, reason, remedy);
                }
            }
        });
    }
    let mut refuse = |path: String, name: &str, place: &str| {
        let reason = format!("{place} cannot use the secret variable `{name}`");
        notes.add(path, Verdict::Refused, reason, "use a plain variable");
    };
    for build in builds {
        for secret in build.secrets.values() {
            if let SecretSource::Content(content) = secret
                && let Some(name) = first_secret(content)
            {
                refuse(path(&build.service) + ".build.secrets", name, "a build");
            }
        }
    }
    if project.secret_values.0.is_empty()
        && !project.environment.values().any(|it| first_secret(it).is_some())
    {
        return;
    }
    // The loader does not know which `x-` keys are settings.
    let mut rest = revision.clone();
    for (_, deployment) in rest.all_deployments_mut() {
        deployment.for_each_container(|container| {
            container.secret_texts_mut().for_each(String::clear);
            container.secret_variables = Default::default();
        });
    }
    let json =
        serde_json::to_string(&rest).expect("a revision contains only strings, numbers and maps");
    if let Some(name) = first_secret(&json) {
        refuse("services".to_owned(), name, "labels, names of variables and `x-` keys");
    }
}

/// Returns why values are missing, and the remedy.
fn add_values(project: &Project, container: &mut ContainerSpec) -> Vec<(String, &'static str)> {
    let inline = project.configs.values().chain(project.secrets.values()).filter_map(|object| {
        object.content.as_ref().or_else(|| project.environment.get(object.environment.as_ref()?))
    });
    // Files from the disk are not interpolated, whatever they contain.
    for text in inline.filter(|text| text.contains(SECRET_REFERENCE_PREFIX)) {
        let content = BASE64.encode(text.as_bytes());
        for file in container.files.iter_mut().filter(|file| file.content == content) {
            container.secret_variables.files.insert(file.target.clone(), text.clone());
            file.secret = true;
        }
    }
    let ids: BTreeSet<String> = container.secret_references().map(str::to_owned).collect();
    let mut missing = Vec::new();
    for id in ids {
        let value = match project.secret_values.0.get(&id) {
            Some(Ok(value)) => value.clone(),
            None if is_stored_id(&id) => String::new(),
            Some(Err(locked)) => {
                missing.push((locked.reason.clone(), locked.hint));
                continue;
            }
            None => {
                let reason =
                    format!("it refers to the encrypted variable `{id}`, which was not read");
                missing.push((reason, "use the original files, not the output of `muster config`"));
                continue;
            }
        };
        container.secret_variables.values.insert(id, value);
    }
    missing
}

#[cfg(test)]
mod tests {
    #[test]
    fn loader_and_hosts_agree_on_references() {
        assert_eq!(muster_compose::secrets::REFERENCE_PREFIX, super::SECRET_REFERENCE_PREFIX);
    }
}
