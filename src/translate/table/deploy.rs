//! Rows of `deploy`.

use super::{done, ignored, nested};
use crate::verdict::Row;

const BUILTIN_BACKOFF: &str = "the backoff doubles with each restart, up to a minute";

pub(super) const ROWS: &[Row] = &[
    nested("services.*.deploy"),
    done("services.*.deploy.mode"),
    done("services.*.deploy.replicas"),
    done("services.*.deploy.endpoint_mode"),
    ignored(
        "services.*.deploy.labels",
        "only templates such as `{{.Service.Labels.tier}}` and sites use them",
        "use `labels` of the service for its containers",
    ),
    nested("services.*.deploy.rollback_config"),
    done("services.*.deploy.rollback_config.parallelism"),
    done("services.*.deploy.rollback_config.delay"),
    done("services.*.deploy.rollback_config.order"),
    done("services.*.deploy.rollback_config.failure_action"),
    done("services.*.deploy.rollback_config.monitor"),
    done("services.*.deploy.rollback_config.max_failure_ratio"),
    nested("services.*.deploy.update_config"),
    done("services.*.deploy.update_config.parallelism"),
    done("services.*.deploy.update_config.delay"),
    done("services.*.deploy.update_config.order"),
    done("services.*.deploy.update_config.failure_action"),
    done("services.*.deploy.update_config.monitor"),
    done("services.*.deploy.update_config.max_failure_ratio"),
    nested("services.*.deploy.resources"),
    nested("services.*.deploy.resources.limits"),
    done("services.*.deploy.resources.limits.cpus"),
    done("services.*.deploy.resources.limits.memory"),
    done("services.*.deploy.resources.limits.pids"),
    nested("services.*.deploy.resources.reservations"),
    done("services.*.deploy.resources.reservations.cpus"),
    done("services.*.deploy.resources.reservations.memory"),
    done("services.*.deploy.resources.reservations.devices"),
    done("services.*.deploy.resources.reservations.generic_resources"),
    nested("services.*.deploy.restart_policy"),
    done("services.*.deploy.restart_policy.condition"),
    done("services.*.deploy.restart_policy.max_attempts"),
    ignored("services.*.deploy.restart_policy.delay", BUILTIN_BACKOFF, ""),
    ignored("services.*.deploy.restart_policy.window", BUILTIN_BACKOFF, ""),
    nested("services.*.deploy.placement"),
    done("services.*.deploy.placement.constraints"),
    done("services.*.deploy.placement.preferences"),
    done("services.*.deploy.placement.max_replicas_per_node"),
];
