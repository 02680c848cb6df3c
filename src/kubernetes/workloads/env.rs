//! Environment variables: plain ones in the pod, secrets as references, and those of `env_file` in a ConfigMap and a
//! Secret.

use super::escape::literal;
use super::replicas;
use crate::draft::{Draft, list};
use crate::names;
use crate::network::rename;
use crate::object::{EnvFrom, EnvSource, EnvVar, KeyRef, LocalName};
use crate::unit::Unit;
use muster_translate::secret_detection;

/// `envFrom` and `env` of a container. The latter takes precedence.
pub(crate) fn convert(draft: &mut Draft<'_>, unit: &Unit) -> (Vec<EnvFrom>, Vec<EnvVar>) {
    let mut inline = Vec::new();
    let (mut hidden, mut of_file) = (Vec::new(), (Vec::new(), Vec::new()));
    let mut unset = Vec::new();
    for (name, value) in &unit.service.environment {
        let Some(value) = value else {
            unset.push(name.clone());
            continue;
        };
        if !is_valid_name(name) {
            let reason = format!("`{name}` is not a valid variable name on Kubernetes");
            draft.ignored(unit, &format!("environment.{name}"), reason, "rename it");
            continue;
        }
        let value = rename::in_value(draft, unit, name, value);
        if let Some(value) = replicas::value(draft, unit, name, &value) {
            inline.push(EnvVar { name: name.clone(), value: Some(value), value_from: None });
            continue;
        }
        let path = format!("{}.environment.{name}", unit.path);
        let is_of_file = !unit.service.env_file.is_empty()
            && !draft.locations.is_written(&path)
            && names::is_key(name);
        let is_secret = names::is_key(name)
            && (secret_detection::is_variable(name, &value)
                || draft.secret_values.occur_in(&value));
        match (is_secret, is_of_file) {
            (true, true) => of_file.1.push((name.clone(), value.into_bytes())),
            (false, true) => of_file.0.push((name.clone(), value.into_bytes())),
            (true, false) => hidden.push((name.clone(), value.into_bytes())),
            (false, false) => inline.push(EnvVar {
                name: name.clone(),
                value: Some(literal(&value)),
                value_from: None,
            }),
        }
    }
    if !unset.is_empty() {
        let reason = format!("not set, as they had no value during the export: {}", list(&unset));
        draft.approximated(unit, "environment", reason, "set them for the export, or in the file");
    }
    let mut from = Vec::new();
    let path = |key: &str| format!("{}.{key}", unit.path);
    if !of_file.0.is_empty() {
        let name = draft.names.unique("ConfigMap", &format!("{}-env", unit.name));
        let config = (false, path("env_file"));
        draft.add_content(vec![unit.key.clone()], &unit.name, &name, of_file.0, config);
        from.push(EnvFrom { config_map_ref: Some(LocalName { name }), secret_ref: None });
    }
    if !of_file.1.is_empty() {
        let name = draft.names.unique("Secret", &format!("{}-env", unit.name));
        let secret = (true, path("env_file"));
        draft.add_content(vec![unit.key.clone()], &unit.name, &name, of_file.1, secret);
        from.push(EnvFrom { config_map_ref: None, secret_ref: Some(LocalName { name }) });
    }
    if !hidden.is_empty() {
        let name = draft.names.unique("Secret", &unit.name);
        for (key, _) in &hidden {
            let key_ref = Some(KeyRef { name: name.clone(), key: key.clone() });
            let value_from = Some(EnvSource { secret_key_ref: key_ref, ..EnvSource::default() });
            inline.push(EnvVar { name: key.clone(), value: None, value_from });
        }
        let secret = (true, path("environment"));
        draft.add_content(vec![unit.key.clone()], &unit.name, &name, hidden, secret);
        inline.sort_by(|a, b| a.name.cmp(&b.name));
    }
    // Only variables that come later can refer to them.
    let mut all = replicas::fields(&inline);
    all.extend(inline);
    (from, all)
}

/// Returns true for printable ASCII without `=`, as the API requires.
fn is_valid_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| (0x21..0x7f).contains(&byte) && byte != b'=')
}
