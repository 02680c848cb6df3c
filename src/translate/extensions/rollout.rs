//! `x-rollout`: settings of updates that `deploy.update_config` lacks.

use std::sync::LazyLock;

use super::format::{Format, fields};
use super::scalars::{display, duration, scalar, schema};
use crate::scope::Scope;
use muster_model::{Canary, UpdatePolicy};

pub(crate) const KEY: &str = "x-rollout";
const REMEDY: &str =
    "use something like `x-rollout: {canary: 10%, drain: 20s}`; `canary` can also be a number";
pub(crate) static FORMAT: LazyLock<Format<Rollout>> = LazyLock::new(|| {
    let format = Rollout::format(REMEDY).non_empty("it is empty", REMEDY);
    format.describe("canaries, and time to finish requests")
});

fields! {
    pub(crate) struct Rollout {
        /// replicas that get a new version first: a number, or a percentage such as `10%`
        canary: Option<Canary> = canary().keyword("minimum", 1).optional().by_default("none"),
        /// how long an old replica continues after it stopped getting new connections
        drain: Option<u64> = duration(0..=u64::MAX, "a duration").optional().by_default("`0s`"),
    }
}

/// Adds the settings of the service in scope to its policy.
pub(crate) fn apply(scope: &mut Scope<'_>, policy: UpdatePolicy) -> UpdatePolicy {
    let Some(Rollout { canary, drain }) = FORMAT.of_service(KEY, scope) else { return policy };
    UpdatePolicy { canary, drain_ms: drain, ..policy }
}

fn canary() -> Format<Canary> {
    let expected = ("a positive number or percentage of replicas", REMEDY);
    scalar(schema("integer", r"\+?[0-9]+\s*%?"), expected, |value| {
        let positive = |text: &str| text.trim().parse::<u32>().ok().filter(|number| *number > 0);
        let text = display(value);
        match text.trim().strip_suffix('%') {
            Some(percent) => positive(percent).filter(|it| *it <= 100).map(Canary::Percent),
            None => positive(&text).map(Canary::Count),
        }
    })
}
