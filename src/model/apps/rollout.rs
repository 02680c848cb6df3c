//! Rolling updates: policy, state, and decisions by users.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{RevisionId, ServiceName, WallSeconds};

/// How replicas are replaced (`deploy.update_config`, `deploy.rollback_config`).
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct UpdatePolicy {
    /// Number of replicas to replace at a time; 0 means all.
    pub parallelism: u32,
    /// Delay between batches in milliseconds.
    pub delay_ms: u64,
    /// Whether the new replica starts before the old one stops. By default, it does, unless both would use the same
    /// volumes or host ports.
    pub start_first: Option<bool>,
    /// How long a new replica is observed after it became ready, in milliseconds; `None` means
    /// [`UpdatePolicy::MONITOR`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitor_ms: Option<u64>,
    /// Fraction of replicas that may fail.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub max_failure_ratio: f64,
    /// What happens if more replicas fail.
    #[serde(default, skip_serializing_if = "FailureAction::is_rollback")]
    pub failure_action: FailureAction,
    /// Number of replicas to replace first. The other replicas follow once a user promotes the update.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub canary: Option<Canary>,
    /// How long an old replica may finish pending work after it was removed from load balancing, in milliseconds;
    /// `None` means a short default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_ms: Option<u64>,
}

impl UpdatePolicy {
    /// The default observation time, as in Docker Swarm.
    pub const MONITOR: Duration = Duration::from_secs(5);

    /// Returns the observation time of a new replica.
    pub fn monitor(&self) -> Duration {
        self.monitor_ms.map_or(Self::MONITOR, Duration::from_millis)
    }

    /// Returns the delay between batches.
    pub fn delay(&self) -> Duration {
        Duration::from_millis(self.delay_ms)
    }

    /// Returns the default policy for rollbacks: the same, but without delays.
    #[must_use]
    pub fn back(&self) -> Self {
        Self {
            delay_ms: 0,
            max_failure_ratio: 0.0,
            failure_action: FailureAction::Pause,
            canary: None,
            ..*self
        }
    }
}

impl Default for UpdatePolicy {
    fn default() -> Self {
        Self {
            parallelism: 1,
            delay_ms: 0,
            start_first: None,
            monitor_ms: None,
            max_failure_ratio: 0.0,
            failure_action: FailureAction::Rollback,
            canary: None,
            drain_ms: None,
        }
    }
}

fn is_zero(ratio: &f64) -> bool {
    *ratio == 0.0
}

/// `failure_action` in the Compose Specification.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FailureAction {
    /// Roll back. The default of muster, unlike Docker Swarm's `pause`, so that no half-completed update is left
    /// behind.
    #[default]
    Rollback,
    /// Pause until a user decides.
    Pause,
    /// Continue with the other replicas.
    Continue,
}

impl FailureAction {
    /// Returns true for the default.
    pub fn is_rollback(&self) -> bool {
        *self == Self::Rollback
    }
}

/// Number of replicas that get a new spec first (`x-rollout.canary`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Canary {
    /// A number of replicas.
    Count(u32),
    /// A percentage, rounded up.
    Percent(u32),
}

impl Canary {
    /// Returns the number of replicas out of `total`, at least one.
    pub fn of(self, total: usize) -> usize {
        let count = match self {
            Self::Count(count) => count as usize,
            Self::Percent(percent) => total.saturating_mul(percent as usize).div_ceil(100),
        };
        count.clamp(1, total.max(1))
    }
}

/// A user's decision about a rollout (`muster rollout`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RolloutOrder {
    /// Continue with the other replicas after the canary.
    Promote,
    /// Continue to the end despite failures.
    Force,
    /// Roll back.
    Abort,
}

/// State of replacing a deployment's replicas with a new spec. Part of the plan until all replicas are healthy, so that
/// the next coordinator can continue. After a rollback, it stays until another spec or a retry is requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollout {
    /// Hash of the new spec.
    pub spec_hash: String,
    /// The attempt to which this refers: [`Deployment::attempt`](crate::Deployment::attempt).
    #[serde(default)]
    pub attempt: u32,
    /// The previous spec, for rollbacks.
    pub from: Former,
    /// The rollout's stage.
    pub stage: Stage,
    /// Indices of replicas that were ready for the whole observation time.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub passed: BTreeSet<u32>,
    /// Indices of replicas that failed before the end of the observation time, with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failed: BTreeMap<u32, String>,
    /// Why the rollout was paused or rolled back, for users.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Id of the first container with the new spec that failed. Its output explains the failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_container: Option<String>,
}

/// A previous spec.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    /// The revision that contains the spec.
    pub revision: RevisionId,
    /// Hash of the spec.
    pub spec_hash: String,
    /// The TCP ports on which the former replicas accepted connections. New replicas are not ready until they do too.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub ports: BTreeSet<u16>,
    /// Whether the former replicas kept crashing too, so that crashes say nothing about the new spec.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_crashing: bool,
}

/// A completed update that still fails if its replicas keep crashing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probation {
    /// Hash of the new spec.
    pub spec_hash: String,
    /// The previous spec.
    pub from: Former,
    /// When the probation ends. Stays in the plan afterwards, so that an idle app needs no new plan.
    pub until: WallSeconds,
}

/// Stage of a rollout. If two coordinators differ, the later stage applies.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Replicas are being replaced.
    Rolling,
    /// The canary is healthy, and waits for a user to promote or abort the update.
    Canary,
    /// Too many replicas failed, and a user has to decide.
    Paused,
    /// Too many replicas failed or a user aborted the update, so the old spec is being restored.
    RollingBack,
    /// The old spec fails, too, and a user has to decide.
    RollbackPaused,
    /// The old spec was restored.
    RolledBack,
}

impl Stage {
    /// Returns true if the old spec is desired.
    pub fn is_back(self) -> bool {
        match self {
            Self::RollingBack | Self::RollbackPaused | Self::RolledBack => true,
            Self::Rolling | Self::Canary | Self::Paused => false,
        }
    }

    /// Returns true if the cluster continues automatically.
    pub fn is_moving(self) -> bool {
        match self {
            Self::Rolling | Self::RollingBack => true,
            Self::Canary | Self::Paused | Self::RollbackPaused | Self::RolledBack => false,
        }
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Rolling => "rolling out",
            Self::Canary => "canary",
            Self::Paused => "paused",
            Self::RollingBack => "rolling back",
            Self::RollbackPaused => "rollback paused",
            Self::RolledBack => "rolled back",
        })
    }
}

/// A decision about a rollout: `muster rollout promote` or `abort`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Decided")]
pub struct RolloutDecision {
    /// Service name.
    pub service: ServiceName,
    /// The decision.
    pub order: RolloutOrder,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canary_count_is_between_one_and_all() {
        let cases = [
            (Canary::Percent(10), 10, 1),
            (Canary::Percent(10), 11, 2),
            (Canary::Percent(0), 10, 1),
            (Canary::Percent(100), 4, 4),
            (Canary::Count(3), 2, 2),
            (Canary::Count(0), 2, 1),
            (Canary::Count(2), 5, 2),
        ];
        for (canary, total, expected) in cases {
            assert_eq!(canary.of(total), expected, "{canary:?} of {total}");
        }
    }

    #[test]
    fn row_44_policy_without_new_fields_serializes_unchanged() {
        let text = serde_json::to_string(&UpdatePolicy::default()).unwrap();
        assert_eq!(text, r#"{"parallelism":1,"delay_ms":0,"start_first":null}"#);
        let back: UpdatePolicy = serde_json::from_str(&text).unwrap();
        assert_eq!(back, UpdatePolicy::default());
    }
}
