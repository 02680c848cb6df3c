//! `pre_start`: steps inherit the settings of their service.

use super::budget::COPIED_NODES_MAX;
use super::raw::join_pairs;
use super::schema::{Merge, PRE_START, Shape};
use super::source::Report;
use crate::load::merge::merge;
use crate::load::normalise::{default_device_count, default_secret_target, items, maps};
use crate::syntax::tree::{Map, Node, Value};

static SHAPE: Shape = Shape::Object(&PRE_START);

/// Merges each step onto the settings that it inherits. Mounts are not inherited. In a `raw` tree,
/// values are as in the file.
pub(crate) fn inherit(tree: &mut Node, raw: bool, report: &mut Report) {
    for service in maps(tree, "services") {
        if !service.contains_key("pre_start") {
            continue;
        }
        let inherited = |key: &str| key != "volumes" && PRE_START.key(key).is_some();
        let mut base: Map = service
            .iter()
            .filter(|(key, _)| inherited(key))
            .map(|(key, entry)| (key.clone(), entry.clone()))
            .collect();
        fill_defaults(&mut base, raw);
        let steps = service.get_mut("pre_start").map(|entry| &mut entry.value.value);
        let Some(Value::List(steps)) = steps else { continue };
        let n_nodes: usize = base.values().map(|entry| entry.value.n_nodes()).sum();
        let n_bytes = base.values().map(|entry| entry.value.n_bytes()).sum();
        for step in steps {
            if !report.may_copy(n_bytes, step.span) {
                return;
            }
            if !report.budgets.copied.take(n_nodes) {
                let message = format!("steps inherit more than {COPIED_NODES_MAX} values");
                let hint = "use fewer steps, or simplify the services with `pre_start`";
                drop(report.error(step.span, message).hint(hint));
                return;
            }
            let mut whole = Node::new(Value::Map(base.clone()), step.span);
            let mut over = std::mem::replace(step, Node::null(step.span));
            if raw {
                join_pairs(&mut whole, &mut over, &SHAPE);
            }
            merge(&mut whole, over, &SHAPE, Merge::Deep);
            *step = whole;
        }
    }
}

/// Adds defaults to a service before its steps inherit them.
fn fill_defaults(service: &mut Map, raw: bool) {
    for request in items(service, "gpus") {
        default_device_count(request, raw);
    }
    for secret in items(service, "secrets") {
        default_secret_target(secret);
    }
}
