//! Makes a second apply take effect where Kubernetes would miss or refuse a change: in Secrets and in Jobs.

use std::collections::{BTreeMap, BTreeSet};

use super::yaml;
use crate::object::{Body, JobSpec, PodSpec};
use crate::{Objects, names};
use muster_model::sha256_hex;

const SECRETS_ANNOTATION: &str = "muster.dev/secrets";
/// Digits of the hash in the name of a Job.
pub(crate) const JOB_HASH_LEN: usize = 8;

/// Annotates pods with the versions of their Secrets, and names Jobs after their content.
///
/// Versions are counted in the choices, under the prefix `scope`, so that no hash of a password ends up in Git. Without
/// a scope they are hashes, for output that has the Secrets anyway.
pub(crate) fn stamp(objects: &mut Objects, scope: Option<&str>) {
    let mut versions = BTreeMap::new();
    for entry in &objects.entries {
        let Body::Secret(secret) = &entry.object.body else { continue };
        let name = entry.object.metadata.name.clone();
        let mut version = sha256_hex(yaml::value(secret).to_string().as_bytes());
        if let Some(scope) = scope {
            let choices = &mut objects.choices;
            // An overlay that leaves a Secret alone shares its version with the base.
            let scope =
                if choices.secret_digests.get(&name) == Some(&version) { "" } else { scope };
            let key = format!("{scope}{name}");
            let is_changed =
                choices.secret_digests.insert(key.clone(), version.clone()) != Some(version);
            let count = choices.secrets.entry(key).or_default();
            *count = count.wrapping_add(is_changed.into());
            version = format!("{scope}{count}");
        }
        versions.insert(name, version);
    }
    for entry in &mut objects.entries {
        let Some(template) = entry.object.body.template_mut() else { continue };
        let used = secrets_of(&template.spec).into_iter();
        let used: Vec<String> =
            used.filter_map(|name| Some(format!("{name}={}", versions.get(name)?))).collect();
        if !used.is_empty() {
            template.metadata.annotations.insert(SECRETS_ANNOTATION.to_owned(), used.join(","));
        }
    }
    // Lookups need the entries in order, so no name changes before all hashes are known.
    let hashes = objects.entries.iter().map(|entry| match &entry.object.body {
        Body::Job { spec } => format!("-{}", job_hash(objects, spec)),
        _ => String::new(),
    });
    for (suffix, entry) in hashes.collect::<Vec<_>>().iter().zip(&mut objects.entries) {
        entry.object.metadata.name.push_str(suffix);
    }
}

/// A hash of a Job and its ConfigMaps. A Job is immutable, so a changed one needs a new name.
pub(crate) fn job_hash(objects: &Objects, job: &JobSpec) -> String {
    let pod = &job.template.spec;
    let mounted = pod.volumes.iter().filter_map(|volume| Some(&volume.config_map.as_ref()?.name));
    let env_from =
        pod.init_containers.iter().chain(&pod.containers).flat_map(|container| &container.env_from);
    let used = mounted.chain(env_from.filter_map(|from| Some(&from.config_map_ref.as_ref()?.name)));
    let content: Vec<&Body> =
        used.filter_map(|name| Some(&objects.find("ConfigMap", name)?.object.body)).collect();
    names::hash(yaml::value(&(job, content)).to_string().as_bytes(), JOB_HASH_LEN)
}

fn secrets_of(pod: &PodSpec) -> BTreeSet<&String> {
    let mut names: BTreeSet<&String> = pod
        .volumes
        .iter()
        .filter_map(|volume| Some(&volume.secret.as_ref()?.secret_name))
        .collect();
    for container in pod.init_containers.iter().chain(&pod.containers) {
        names.extend(
            container.env_from.iter().filter_map(|from| Some(&from.secret_ref.as_ref()?.name)),
        );
        let sources = container.env.iter().filter_map(|variable| variable.value_from.as_ref());
        names.extend(sources.filter_map(|source| Some(&source.secret_key_ref.as_ref()?.name)));
    }
    names
}
