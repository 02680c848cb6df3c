//! Reads a file of middlewares for the cluster to store: `middlewares` with the keys of `x-ingress`, or
//! `http.middlewares` as for Traefik's file provider.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::budget::Budget;
use super::extension;
use super::middlewares::Middlewares;
use super::values::{Names, middleware_reference};
use crate::extensions::format::Problem;
use crate::extensions::scalars::display;
use crate::verdict::Notes;
use muster_model::{Middleware, STORED_SUFFIX};

const EXAMPLE: &str =
    "use something like `middlewares: {private: {allow: lan}}`, or Traefik's `http.middlewares`";
/// The keys of `x-ingress` that do not depend on a site.
const KEYS: [&str; 9] = [
    "allow",
    "trust",
    "users",
    "forward_auth",
    "rate_limit",
    "headers",
    "max_body",
    "compress",
    "middlewares",
];
/// Maximum number of middlewares in a file. Each is a write to the disks of two hosts.
const MIDDLEWARES_MAX: usize = 100;
/// A stored middleware belongs to no project.
const NAMES: Names<'_> = Names { own: BTreeSet::new(), has_neighbors: true };

/// The content of a file.
#[derive(Debug, Default)]
pub struct MiddlewareFile {
    /// The middlewares by name.
    pub middlewares: BTreeMap<String, Middleware>,
    /// What has no effect.
    pub warnings: Vec<String>,
}

/// Reads a file.
///
/// # Errors
///
/// The first mistake.
pub fn read_middlewares(document: &Value) -> Result<MiddlewareFile, Problem> {
    let is_traefik = document.get("middlewares").is_none() && document.get("http").is_some();
    let (section, all) = match is_traefik {
        true => ("http.middlewares", &document["http"]["middlewares"]),
        false => ("middlewares", &document["middlewares"]),
    };
    let all = all.as_object().filter(|all| (1..=MIDDLEWARES_MAX).contains(&all.len()));
    let reason = format!("it must be a mapping with 1 to {MIDDLEWARES_MAX} middlewares");
    let all = all.ok_or_else(|| problem(section, &reason, EXAMPLE))?;
    let nested = keys(&document["http"]).map(|key| format!("http.{key}"));
    let others =
        keys(document).cloned().chain(nested).filter(|key| key != "http" && key != section);
    let warnings =
        others.map(|key| format!("`{key}` is ignored: only `{section}` is read")).collect();
    let (mut file, budget) =
        (MiddlewareFile { warnings, ..MiddlewareFile::default() }, Budget::default());
    for (name, value) in all {
        let (path, name) = (format!("{section}.{name}"), name.to_ascii_lowercase());
        let is_valid = middleware_reference(&name, STORED_SUFFIX).is_some()
            && Middleware::stored_name(&name).is_valid();
        if !is_valid || file.middlewares.contains_key(&name) {
            let remedy = "use up to 50 letters and digits, with `-` or `_` between them";
            return Err(problem(&path, "the name is invalid, or used twice", remedy));
        }
        if keys(value).next().is_none() {
            return Err(problem(&path, "it has no settings", EXAMPLE));
        }
        let (middleware, lost) = match is_traefik {
            true => from_traefik(&path, &name, value, &budget)?,
            false => (from_keys(&path, value)?, BTreeSet::new()),
        };
        file.warnings.extend(lost.iter().map(|lost| format!("`{name}` works without `{lost}`")));
        file.middlewares.insert(name, middleware);
    }
    Ok(file)
}

fn keys(value: &Value) -> impl Iterator<Item = &String> {
    value.as_object().into_iter().flat_map(|all| all.keys())
}

fn problem(key: &str, reason: &str, remedy: &str) -> Problem {
    Problem { key: key.to_owned(), reason: reason.to_owned(), remedy: remedy.to_owned() }
}

fn from_keys(path: &str, value: &Value) -> Result<Middleware, Problem> {
    if let Some(key) = keys(value).find(|key| !KEYS.contains(&key.as_str())) {
        return Err(problem(
            path,
            &format!("unknown key `{key}`"),
            &format!("use one of {}", KEYS.join(", ")),
        ));
    }
    let (mut site, mut notes) = (value.clone(), Notes::default());
    site["host"] = json!("any.invalid");
    let found = extension::read(path, &site, &NAMES, &mut notes).pop();
    if let Some(note) = notes.all().first() {
        // This file is not interpolated.
        let remedy = note.remedy.as_deref().unwrap_or(EXAMPLE).replace("as `$$`", "once");
        return Err(problem(&note.path, &note.reason, &remedy));
    }
    let mut filters = found.ok_or_else(|| problem(path, "it is invalid", EXAMPLE))?.route.filters;
    NAMES.mark_foreign(&mut filters);
    Ok(Middleware { filters, ..Middleware::default() })
}

fn from_traefik(
    path: &str,
    name: &str,
    value: &Value,
    budget: &Budget,
) -> Result<(Middleware, BTreeSet<String>), Problem> {
    let mut labels = BTreeMap::new();
    flatten("", value, &mut labels);
    if labels.values().any(|text| text.contains("{{")) {
        return Err(problem(path, "it contains a template", "replace `{{ … }}` with its value"));
    }
    let options = labels.iter().map(|(key, text)| (key.clone(), text.trim())).collect();
    Middlewares::single(name, options).standalone(name, &NAMES, budget).map_err(|reason| {
        problem(path, reason.trim_start_matches("its "), "change it, or remove it from the file")
    })
}

/// Converts nested options to the form of labels.
fn flatten(path: &str, value: &Value, labels: &mut BTreeMap<String, String>) {
    let text = match value {
        Value::Object(all) if !all.is_empty() => {
            for (key, value) in all {
                flatten(&format!("{path}.{key}"), value, labels);
            }
            return;
        }
        Value::Object(_) | Value::Null => String::new(),
        Value::Array(items) => items.iter().map(display).collect::<Vec<_>>().join(","),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => display(value),
    };
    labels.insert(path.trim_start_matches('.').to_ascii_lowercase(), text);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn traefik(value: Value) -> Value {
        json!({"http": {"middlewares": {"m": value}}})
    }

    fn own(value: Value) -> Value {
        json!({"middlewares": {"m": value}})
    }

    #[test]
    fn both_formats_are_equivalent() {
        for (theirs, ours) in [
            (json!({"compress": {}}), json!({"compress": true})),
            (
                json!({"ipAllowList": {"sourceRange": ["10.0.0.0/8"]}}),
                json!({"allow": "10.0.0.0/8"}),
            ),
            (
                json!({"forwardAuth": {"address": "http://a/"}}),
                json!({"forward_auth": "http://a/"}),
            ),
            (
                json!({"rateLimit": {"average": 6, "period": 60, "burst": 6}}),
                json!({"rate_limit": "6/m"}),
            ),
            (
                json!({"chain": {"middlewares": ["a", "b@docker"]}}),
                json!({"middlewares": ["a", "b@docker"]}),
            ),
        ] {
            let [theirs, ours] =
                [traefik(theirs), own(ours)].map(|it| read_middlewares(&it).unwrap());
            assert_eq!((theirs.middlewares, theirs.warnings), (ours.middlewares, Vec::new()));
        }
        let secure = read_middlewares(&traefik(json!({"redirectScheme": {"scheme": "https"}})));
        assert!(secure.unwrap().middlewares["m"].https_only);
    }

    #[test]
    fn errors_are_reported_with_their_location() {
        for (document, expected) in [
            (json!([]), "middlewares: it must be a mapping"),
            (json!({"middlewares": {"a/b": {}}}), "middlewares.a/b: the name is invalid"),
            (own(json!("lan")), "middlewares.m: it has no settings"),
            (own(json!({"alow": "lan"})), "middlewares.m: unknown key `alow`"),
            (own(json!({"allow": null})), "middlewares.m.allow: it is empty"),
            (traefik(json!({"plugin": {"a": {}}})), "of the kind `plugin`"),
            (traefik(json!({"basicAuth": null})), "has no users"),
            (traefik(json!({"headers": {"referrerPolicy": "{{ env `A` }}"}})), "a template"),
        ] {
            let Problem { key, reason, .. } = read_middlewares(&document).unwrap_err();
            assert!(format!("{key}: {reason}").contains(expected), "{key}: {reason}");
        }
    }
}
