//! `pre_start`, `post_start` and `pre_stop`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use crate::scope::Scope;
use crate::service::items;
use crate::verdict::Notes;
use crate::{build, container, keys, networks};
use muster_compose::project::Service;
use muster_model::{
    Attachment, ContainerSpec, HealthSpec, Hook, Hooks, Mount, MountSource, NetworkName, Step,
};

const PRE_START: &str = "pre_start";

/// A command to run in a container, in the Compose syntax for hooks and `develop.watch`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct ComposeHook {
    command: Option<Vec<String>>,
    user: Option<String>,
    privileged: bool,
    working_dir: Option<String>,
    environment: BTreeMap<String, Option<String>>,
}

impl ComposeHook {
    /// Converts the hook. Returns `None` if it has no command.
    pub fn hook(self) -> Option<Hook> {
        let Self { command, user, privileged, working_dir, environment } = self;
        let not_empty = |text: Option<String>| text.filter(|text| !text.is_empty());
        let set = environment.into_iter().filter_map(|(name, value)| Some((name, value?)));
        Some(Hook {
            command: command.filter(|command| !command.is_empty())?,
            user: not_empty(user),
            privileged,
            working_dir: not_empty(working_dir),
            environment: set.collect(),
        })
    }
}

/// Converts the hooks of a service. Its container and networks are already converted.
pub(crate) fn convert(
    scope: &mut Scope<'_>,
    container: &ContainerSpec,
    networks: &BTreeMap<NetworkName, Attachment>,
) -> Hooks {
    Hooks {
        pre_start: steps(scope, container, networks),
        post_start: hooks(scope, "post_start"),
        pre_stop: hooks(scope, "pre_stop"),
    }
}

fn hooks(scope: &mut Scope<'_>, key: &str) -> Vec<Hook> {
    let mut hooks = Vec::new();
    for item in items(scope.service, key) {
        match serde_json::from_value(item).map(ComposeHook::hook) {
            Ok(Some(hook)) => hooks.push(hook),
            Ok(None) => scope.refused(key, "a hook has no command", "add `command`"),
            Err(error) => scope.refused(key, error.to_string(), ""),
        }
    }
    hooks
}

fn steps(
    scope: &mut Scope<'_>,
    container: &ContainerSpec,
    networks: &BTreeMap<NetworkName, Attachment>,
) -> Vec<Step> {
    let items = items(scope.service, PRE_START);
    if items.is_empty() {
        return Vec::new();
    }
    if container.mounts.iter().any(|mount| mount.source == MountSource::Anonymous) {
        let reason = "steps cannot use the anonymous volumes of their service";
        scope.approximated(PRE_START, reason, "give the volume a name");
    }
    let whole = serde_json::to_value(scope.service).unwrap_or_default();
    let path = format!("services.{}.{PRE_START}", scope.key);
    let mut steps = Vec::new();
    for mut item in items {
        let service = match serde_json::from_value::<Service>(item.clone()) {
            Ok(service) => service,
            Err(error) => {
                scope.refused(PRE_START, error.to_string(), "");
                continue;
            }
        };
        let per_replica = service.other.get("per_replica").and_then(Value::as_bool);
        // Inherited keys are reported at the service.
        if let Value::Object(keys) = &mut item {
            keys.retain(|key, value| key != "per_replica" && whole.get(key) != Some(value));
        }
        keys::add_step_notes(&path, &item, scope.notes);
        let step = step(scope, &service, container, networks);
        steps.push(Step { per_replica: per_replica == Some(true), ..step });
    }
    steps
}

fn step(
    outer: &mut Scope<'_>,
    service: &Service,
    container: &ContainerSpec,
    networks: &BTreeMap<NetworkName, Attachment>,
) -> Step {
    let mut notes = Notes::default();
    let (project, section, key) = (outer.project, outer.section, outer.key);
    let (awaited, project_files) = (outer.awaited, &mut *outer.project_files);
    let mut scope =
        Scope { project, section, key, service, awaited, project_files, notes: &mut notes };
    let mut spec = container::convert(&mut scope);
    let inherits_networks = service.networks.is_empty() && service.network_mode.is_none();
    let joined = match inherits_networks {
        true => networks.clone(),
        false => networks::attachments(&mut scope),
    };
    if service.image.as_deref().unwrap_or_default().is_empty() {
        spec.image = build::reference(outer);
    }
    let own: BTreeSet<String> = spec.mounts.iter().map(|mount| mount.target.clone()).collect();
    let shared = container.mounts.iter().filter(|mount| is_shared(mount));
    spec.mounts.extend(shared.filter(|mount| !own.contains(&mount.target)).cloned());
    let own: BTreeSet<Option<String>> = spec.files.iter().map(|file| file.mount.clone()).collect();
    let shared = container.files.iter().filter(|file| file.mount.is_some());
    spec.files.extend(shared.filter(|file| !own.contains(&file.mount)).cloned());
    // A step is judged by its exit code, and has no clients.
    spec.health = Some(HealthSpec { test: Some(vec!["NONE".to_owned()]), ..HealthSpec::default() });
    spec.expose.clear();
    let (own, prefix) = (format!("services.{}.", outer.key), format!("services.{}", outer.key));
    let known: BTreeSet<String> = outer.notes.all().iter().map(|note| note.path.clone()).collect();
    for note in notes.all().iter().filter(|note| !known.contains(&note.path)) {
        let key = note.path.strip_prefix(&own).unwrap_or_default();
        let path = format!("{prefix}.{PRE_START}.{key}");
        let remedy = note.remedy.as_deref().unwrap_or_default();
        outer.notes.add(path, note.verdict, note.reason.clone(), remedy);
    }
    let foreign = joined.keys().find(|network| !networks.contains_key(*network));
    if let Some(foreign) = foreign.filter(|_| spec.network_mode.is_none()) {
        let reason = format!("a step joins network `{foreign}`, but its service does not");
        outer.refused(PRE_START, reason, "add the network to the service");
    }
    Step { container: spec, networks: joined.into_keys().collect(), per_replica: false }
}

/// Returns true if steps share the mount of their service.
fn is_shared(mount: &Mount) -> bool {
    matches!(mount.source, MountSource::Volume { .. } | MountSource::Bind { .. })
}
