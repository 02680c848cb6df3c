//! `--secrets omit`: removes Secrets and all references to them, for clusters where another program, such as a Vault
//! agent, injects them.

use crate::draft::{self, Draft, ManualStep};
use crate::object::{Container, PodSpec};
use crate::unit::Unit;

/// Removes references to omitted Secrets from a pod, and lists what has to be injected.
pub(crate) fn strip(draft: &mut Draft<'_>, unit: &Unit, spec: &mut PodSpec) {
    if draft.omitted.is_empty() {
        return;
    }
    let omitted = &draft.omitted;
    let is_volume = |volume: &crate::object::Volume| {
        volume.secret.as_ref().is_some_and(|secret| omitted.contains(&secret.secret_name))
    };
    let volumes: Vec<String> = spec
        .volumes
        .iter()
        .filter(|volume| is_volume(volume))
        .map(|volume| volume.name.clone())
        .collect();
    spec.volumes.retain(|volume| !volumes.contains(&volume.name));
    let mut steps = Vec::new();
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        let mut gone = variables(container, |name| omitted.contains(name));
        container.volume_mounts.retain(|mount| {
            let is_gone = volumes.contains(&mount.name);
            gone.extend(is_gone.then(|| mount.mount_path.clone()));
            !is_gone
        });
        if !gone.is_empty() {
            let location = format!("the container `{}` of `{}`", container.name, unit.name);
            steps.push(ManualStep {
                title: "Secrets to inject",
                description: format!("into {location}: {}", draft::list(&gone)),
                command: None,
            });
        }
    }
    draft.steps.extend(steps);
}

/// Removes variables, and returns their names.
fn variables(container: &mut Container, is_omitted: impl Fn(&String) -> bool) -> Vec<String> {
    let mut gone = Vec::new();
    container.env_from.retain(|from| {
        let secret = from.secret_ref.as_ref().filter(|secret| is_omitted(&secret.name));
        gone.extend(secret.map(|secret| format!("all of {}", secret.name)));
        secret.is_none()
    });
    container.env.retain(|variable| {
        let source = variable.value_from.as_ref().and_then(|from| from.secret_key_ref.as_ref());
        let is_gone = source.is_some_and(|source| is_omitted(&source.name));
        gone.extend(is_gone.then(|| variable.name.clone()));
        !is_gone
    });
    gone
}
