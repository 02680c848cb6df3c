//! Workloads, autoscalers and disruption budgets.

use serde::Serialize;

use super::{LabelSelector, Map, Metadata, PersistentClaim, PodTemplate};

object! {
    /// Interchangeable pods.
    DeploymentSpec {
        replicas: Option<u32>,
        min_ready_seconds: Option<u64>,
        progress_deadline_seconds: Option<u64>,
        strategy: Option<Strategy>,
        selector: LabelSelector,
        template: PodTemplate,
    }

    /// How pods are replaced.
    Strategy {
        #[serde(rename = "type")]
        kind: String,
        rolling_update: Option<RollingUpdate>,
    }

    /// How many at a time.
    RollingUpdate {
        max_surge: Option<Amount>,
        max_unavailable: Option<Amount>,
    }
}

/// A number, or a part of all.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub(crate) enum Amount {
    Count(u32),
    Percent(&'static str),
}

object! {
    /// Numbered pods with their own volumes.
    StatefulSetSpec {
        service_name: String,
        replicas: Option<u32>,
        ordinals: Option<Ordinals>,
        pod_management_policy: Option<String>,
        min_ready_seconds: Option<u64>,
        selector: LabelSelector,
        template: PodTemplate,
        volume_claim_templates: Vec<PersistentClaim>,
    }

    /// The numbers of pods.
    Ordinals {
        start: u32,
    }

    /// A pod on every node.
    DaemonSetSpec {
        min_ready_seconds: Option<u64>,
        update_strategy: Option<Strategy>,
        selector: LabelSelector,
        template: PodTemplate,
    }

    /// Pods that run to completion.
    JobSpec {
        backoff_limit: Option<u32>,
        completions: Option<u32>,
        parallelism: Option<u32>,
        template: PodTemplate,
    }

    /// Jobs on a schedule.
    CronJobSpec {
        schedule: String,
        time_zone: Option<String>,
        concurrency_policy: Option<String>,
        starting_deadline_seconds: Option<u64>,
        suspend: Option<bool>,
        job_template: JobTemplate,
    }

    /// The template of these jobs.
    JobTemplate {
        metadata: Metadata,
        spec: JobSpec,
    }

    /// How many pods may be unavailable during maintenance.
    DisruptionSpec {
        max_unavailable: Option<u32>,
        selector: LabelSelector,
    }

    /// Scales the number of pods by their usage.
    AutoscalerSpec {
        scale_target_ref: Target,
        min_replicas: Option<u32>,
        max_replicas: u32,
        metrics: Vec<Metric>,
    }

    /// Adjusts the requests of pods to their usage.
    VerticalSpec {
        target_ref: Target,
        update_policy: UpdatePolicy,
        resource_policy: ResourcePolicy,
    }

    /// When requests are changed.
    UpdatePolicy {
        update_mode: String,
        min_replicas: Option<u32>,
    }

    /// Policies for containers.
    ResourcePolicy {
        container_policies: Vec<ContainerPolicy>,
    }

    /// What may change in a container, within which bounds.
    ContainerPolicy {
        container_name: String,
        controlled_resources: Vec<String>,
        controlled_values: String,
        min_allowed: Map,
        max_allowed: Map,
    }

    /// What is scaled.
    Target {
        api_version: String,
        kind: String,
        name: String,
    }

    /// A metric to scale by.
    Metric {
        #[serde(rename = "type")]
        kind: String,
        resource: ResourceMetric,
    }

    /// The usage of a resource.
    ResourceMetric {
        name: String,
        target: MetricTarget,
    }

    /// The target usage, in percent of the request.
    MetricTarget {
        #[serde(rename = "type")]
        kind: String,
        average_utilization: Option<u32>,
    }
}
