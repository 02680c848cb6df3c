//! Checks where a file uses secret variables. Hosts only fill them in when they create a container, so settings that
//! the cluster has to read or show cannot have them.

use super::first_secret;
use crate::source::Report;
use crate::syntax::tree::{Node, Value};

pub(super) const PLAIN_HINT: &str =
    "use a plain variable; SOPS leaves those unencrypted that do not match its `encrypted_regex`";

/// Reports each value with a secret variable that a container does not get as it is. Returns false if there is one.
pub(crate) fn check_placement(tree: &Node, report: &mut Report) -> bool {
    let errors_before = report.n_errors();
    check(tree, &mut Vec::new(), report);
    report.n_errors() == errors_before
}

fn check<'t>(node: &'t Node, path: &mut Vec<&'t str>, report: &mut Report) {
    if is_allowed(path) {
        return;
    }
    match &node.value {
        Value::Scalar(scalar) => {
            let Some(name) = first_secret(&scalar.text) else { return };
            let message = format!(
                "`{}` cannot use the secret variable `{name}`: only `environment`, `command`, \
                 `entrypoint`, `healthcheck.test`, configs and secrets can",
                path.join(".")
            );
            drop(report.error(node.span, message).hint(PLAIN_HINT));
        }
        Value::List(items) => items.iter().for_each(|item| check(item, path, report)),
        Value::Map(map) => {
            for (key, entry) in map {
                path.push(key);
                check(&entry.value, path, report);
                path.pop();
            }
        }
    }
}

fn is_allowed(path: &[&str]) -> bool {
    match path {
        // They mostly hold anchors.
        [key] | ["services" | "jobs", _, key] if key.starts_with("x-") => true,
        ["services" | "jobs", _, rest @ ..] => matches!(
            rest.strip_prefix(&["pre_start"]).unwrap_or(rest),
            ["environment" | "command" | "entrypoint"] | ["healthcheck", "test"]
        ),
        path => matches!(path, ["configs", _, "content"]),
    }
}
