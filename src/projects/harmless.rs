//! The types of the model in which a member may choose every value, because they only affect the app itself.

use muster_model::{
    Autoscale, BlockIo, Bounds, Check, Constraint, ContainerRequest, Dependency, Gang, HealthSpec,
    Hold, ManualReplicas, ProxyRule, RateLimit, Redirect, RegexRedirect, Resources, ScaleBehavior,
    ScaleRule, ScaleStep, Schedule, SecretVariables, StandbyRules, Templates, UpdatePolicy,
    UpdateRules, Vertical, VolumeRules,
};

/// Fails to compile if a type has a field that is not listed.
macro_rules! reviewed {
    ($($name:ident { $($field:ident),* })*) => {
        $(const _: fn(&$name) = |$name { $($field: _),* }| ();)*
    };
}

reviewed! {
    // `claims` checks the metrics of the rules.
    Autoscale { min, max, rules, interval_ms, tolerance, up, down, asked }
    ScaleRule { metric, target }
    ScaleBehavior { window_ms, steps, select }
    ScaleStep { size, per_ms }
    ManualReplicas { replicas, number }
    Vertical { cpu_millis, memory, window_ms }
    Bounds { min, max }
    // The limits of the project apply.
    Resources { cpu_limit_millis, memory_limit, pids_limit, cpu_reserved_millis, memory_reserved, cpu_shares }
    BlockIo { weight, weight_device, read_bps, read_iops, write_bps, write_iops }
    // Probes only go to the container. `claims` refuses them without a network.
    Check { ask, interval_ms, timeout_ms, retries, start_period_ms, start_interval_ms }
    HealthSpec { test, interval_ms, timeout_ms, retries, start_period_ms, start_interval_ms }
    Constraint { attribute, equal, value }
    ContainerRequest { number, action }
    Dependency { condition, required, restart }
    Gang { timeout_ms, port }
    Hold { state, timeout }
    Schedule { cron, timezone, concurrency, missed_fires }
    UpdatePolicy {
        parallelism, delay_ms, start_first, monitor_ms, max_failure_ratio, failure_action, canary, drain_ms
    }
    UpdateRules { level, after_seconds, window }
    // `claims` includes these two in the grant of a volume that is not the project's.
    StandbyRules { copies, every, auto, sync }
    VolumeRules { skip, exclude, stop }
    // `claims` checks the variables of the cluster, and which templates a name may have.
    SecretVariables { values, of_cluster, files }
    Templates { service, slot, labels }
    // These settings only select and answer requests for the host names of their route.
    ProxyRule { rank, matcher, redirects }
    RateLimit { requests, period_ms, burst }
    Redirect { to, keep_path, permanent }
    RegexRedirect { regex, replacement, permanent }
}
