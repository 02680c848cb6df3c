//! Requests and limits of a container.

use crate::draft::Draft;
use crate::object::{Map, Resources};
use crate::quantity::{bytes, cpus};
use crate::unit::Unit;
use muster_compose::project::DeviceRequest;
use muster_translate::Verdict;

/// The default CPU request of a service with an autoscaler, which needs one.
const DEFAULT_CPU_REQUEST: &str = "100m";
/// CPU shares that stand for one CPU.
const SHARES_PER_CPU: f64 = 1024.0;

/// Requests and limits of a unit.
pub(crate) fn convert(draft: &mut Draft<'_>, unit: &Unit) -> Resources {
    let service = &unit.service;
    let deploy = service.deploy.as_ref().map(|deploy| &deploy.resources);
    let limits = deploy.and_then(|resources| resources.limits.as_ref());
    let reserved = deploy.and_then(|resources| resources.reservations.as_ref());
    let positive = |number: f64| (number > 0.0 && number.is_finite()).then_some(number);
    let cpu_limit =
        limits.and_then(|it| it.cpus).or(service.cpus).or_else(|| quota(unit)).and_then(positive);
    let shares = service.cpu_shares.filter(|shares| *shares > 0);
    let shares = shares.map(|shares| shares as f64 / SHARES_PER_CPU);
    let cpu_request = reserved.and_then(|it| it.cpus).or(shares).and_then(positive);
    let memory_limit =
        limits.and_then(|it| it.memory).or(service.mem_limit).filter(|size| *size > 0);
    let memory_request =
        reserved.and_then(|it| it.memory).or(service.mem_reservation).filter(|size| *size > 0);
    let cpu_request = cap_request(draft, unit, "cpus", cpu_request, cpu_limit);
    let memory_request = cap_request(draft, unit, "mem_limit", memory_request, memory_limit);
    let mut resources = Resources::default();
    put(&mut resources.limits, "cpu", cpu_limit.map(cpus));
    put(&mut resources.limits, "memory", memory_limit.map(bytes));
    put(&mut resources.requests, "cpu", cpu_request.map(cpus));
    put(&mut resources.requests, "memory", memory_request.map(bytes));
    if resources.limits.keys().any(|name| !resources.requests.contains_key(name)) {
        let reason = "Kubernetes reserves a limit that has no reservation, so its pods only start on nodes with that much room";
        draft.notes.add(
            unit.path.clone(),
            Verdict::Approximated,
            reason,
            "set `deploy.resources.reservations`",
        );
    }
    devices(draft, unit, &mut resources);
    if unit.is_autoscaled() && !resources.limits.contains_key("cpu") {
        let request = resources.requests.entry("cpu".to_owned());
        request.or_insert_with(|| DEFAULT_CPU_REQUEST.to_owned());
    }
    resources
}

/// Lowers a request that exceeds its limit, with a note on `key`.
fn cap_request<T: PartialOrd>(
    draft: &mut Draft<'_>,
    unit: &Unit,
    key: &str,
    request: Option<T>,
    limit: Option<T>,
) -> Option<T> {
    if limit.is_some() && request > limit {
        draft.approximated(unit, key, "the request exceeds the limit and is lowered to it", "");
        return limit;
    }
    request
}

fn put(amounts: &mut Map, name: &str, amount: Option<String>) {
    if let Some(amount) = amount {
        amounts.insert(name.to_owned(), amount);
    }
}

/// `cpu_quota` of every `cpu_period`, which is 0.1 s unless it is given.
fn quota(unit: &Unit) -> Option<f64> {
    let quota = unit.service.cpu_quota.filter(|quota| *quota > 0)?;
    let period = unit.service.cpu_period.filter(|period| *period > 0).unwrap_or(100_000);
    Some(quota as f64 / period as f64)
}

/// GPUs, as the nodes' device plugins count them.
fn devices(draft: &mut Draft<'_>, unit: &Unit, resources: &mut Resources) {
    let mut wanted: Vec<(&str, DeviceRequest)> = Vec::new();
    let gpus = unit.service.other.get("gpus").cloned();
    let gpus = gpus.and_then(|value| serde_json::from_value::<Vec<DeviceRequest>>(value).ok());
    wanted.extend(gpus.into_iter().flatten().map(|request| ("gpus", request)));
    let deploy = unit.service.deploy.as_ref();
    let reserved = deploy.and_then(|deploy| deploy.resources.reservations.as_ref());
    let key = "deploy.resources.reservations.devices";
    let devices = reserved.into_iter().flat_map(|reserved| reserved.devices.clone());
    wanted.extend(devices.map(|device| (key, device)));
    for (key, request) in wanted {
        let driver = request.driver.as_deref().unwrap_or("nvidia");
        let is_gpu = key == "gpus" || request.capabilities.iter().any(|word| word == "gpu");
        if !is_gpu || !matches!(driver, "nvidia" | "amd" | "") {
            let reason = format!("devices of `{driver}` need a device plugin or a DRA driver");
            draft.ignored(unit, key, reason, "add its resource to `resources.limits`");
            continue;
        }
        let n_named = i64::try_from(request.device_ids.len()).unwrap_or(i64::MAX);
        let count = match request.count {
            Some(count) if count > 0 => count,
            Some(_) | None if n_named > 0 => n_named,
            Some(_) | None => 1,
        };
        if request.count.is_none_or(|count| count < 0) || n_named > 0 {
            let reason = format!(
                "it requests {count} of any GPU, as Kubernetes cannot select specific GPUs or all \
                 of them"
            );
            draft.approximated(unit, key, reason, "set the number under `resources.limits`");
        }
        let resource = if driver == "amd" { "amd.com/gpu" } else { "nvidia.com/gpu" };
        resources.limits.insert(resource.to_owned(), count.to_string());
    }
}
