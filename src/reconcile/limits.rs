//! Converts a size into the limits of a container, for creating one and for updating an existing one. Respects the
//! restrictions of Docker's update call (`POST /containers/{id}/update`): a limit cannot be removed, only raised to the
//! host's total. Swap has to be set together with memory and cannot be lower. Unlimited swap (-1) has no effect in the
//! kernel if there was a limit before (20.10, cgroup v1). The reservation cannot exceed the limit.

use muster_model::{
    Capacity, ContainerSpec, Deployment, Limits, MemoryLimit, Resize, Resources, Size, Usage,
};

/// Required headroom above the current memory usage when lowering a limit, as the usage may grow in the meantime.
const HEADROOM: f64 = 1.1;

/// Returns the reservation of a deployment or pod, with the current sizes of its services instead of those in the
/// Compose file.
pub fn reserve<'d>(
    whole: &mut Deployment,
    pod_services: impl Iterator<Item = (&'d Resources, Size)>,
) {
    let all = &mut whole.container.resources;
    let other = |all: u64, own: u64, size: Option<u64>| {
        size.map_or(all, |size| all.saturating_sub(own).saturating_add(size))
    };
    for (own, size) in pod_services {
        let (cpu, memory) = (own.cpu_reserved_millis, own.memory_reserved);
        all.cpu_reserved_millis = other(all.cpu_reserved_millis, cpu, size.cpu_millis);
        all.memory_reserved = other(all.memory_reserved, memory, size.memory);
        // The limit follows the size, so it is not a requirement for the host.
        all.cpu_limit_millis = all.cpu_limit_millis.filter(|_| size.cpu_millis.is_none());
    }
}

/// Returns the limits for creating a container on a host with these resources.
pub fn size_spec(container: &mut ContainerSpec, size: Size, capacity: Capacity) {
    let Limits { cpu_millis, memory } = limits(&container.resources, size, capacity);
    if let Some(limit) = memory.filter(|_| size.memory.is_some()) {
        let MemoryLimit { limit: _, with_swap, reserved } = memory_limit(container, limit);
        // If the Compose file does not set swap, Docker uses the same default.
        if container.tuning.memory_swap.is_some() {
            container.tuning.memory_swap = Some(with_swap);
        }
        container.resources.memory_reserved = reserved;
    }
    container.resources.cpu_limit_millis = cpu_millis;
    container.resources.memory_limit = memory;
}

/// Returns the limits of an existing container that have to change.
pub fn resize(
    container: &ContainerSpec,
    size: Size,
    capacity: Capacity,
    seen: Limits,
) -> Option<Resize> {
    let Limits { cpu_millis, memory } = limits(&container.resources, size, capacity);
    let is_sized = [size.cpu_millis.is_some(), size.memory.is_some()];
    let cpu = new_limit(cpu_millis, is_sized[0], seen.cpu_millis, capacity.cpu_millis);
    let limit = new_limit(memory, is_sized[1], seen.memory, capacity.memory);
    let memory = limit.map(|limit| memory_limit(container, limit));
    (cpu.is_some() || memory.is_some()).then_some(Resize { cpu_millis: cpu, memory })
}

/// Checks whether a limit can be applied to a container with this memory usage. If it is too low, the kernel would kill
/// the container. Raising the limit is always possible.
///
/// # Errors
///
/// The reason for users if it cannot.
pub fn fits(limit: u64, usage: &Usage) -> Result<(), String> {
    let held = usage.memory;
    let needed = (held as f64 * HEADROOM) as u64;
    if needed <= limit || usage.memory_limit <= limit {
        return Ok(());
    }
    let mib = |bytes: u64| bytes.div_ceil(1 << 20);
    let (limit, held) = (mib(limit), mib(held));
    Err(format!("it uses {held} MiB, which is too much for a limit of {limit} MiB"))
}

/// Returns the limits in the Compose file, overridden by the size. Docker rejects limits above the host's resources.
fn limits(file: &Resources, size: Size, capacity: Capacity) -> Limits {
    let within = |amount: u64, all: u64| if all == 0 { amount } else { amount.min(all) };
    let cpu = size.cpu_millis.map(|millis| within(millis, capacity.cpu_millis));
    let memory = size.memory.map(|bytes| within(bytes, capacity.memory));
    Limits { cpu_millis: cpu.or(file.cpu_limit_millis), memory: memory.or(file.memory_limit) }
}

/// Returns the limit to set. Without a size, an unlimited container stays unchanged, because an engine that does not
/// support the limit reports none.
fn new_limit(wanted: Option<u64>, is_sized: bool, seen: Option<u64>, all: u64) -> Option<u64> {
    match (wanted, seen) {
        (Some(_), None) => wanted.filter(|_| is_sized),
        (Some(wanted), Some(seen)) => (wanted != seen).then_some(wanted),
        (None, Some(seen)) => (seen < all).then_some(all),
        (None, None) => None,
    }
}

/// Adds the same amount of swap to a limit as the Compose file does. By default, it is equal to the memory limit, as in
/// Docker.
fn memory_limit(container: &ContainerSpec, limit: u64) -> MemoryLimit {
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let own = container.resources.memory_limit;
    let with_swap = match (container.tuning.memory_swap, own) {
        (Some(-1), _) => -1,
        (Some(total), Some(own)) if total > 0 => {
            let swap = total.unsigned_abs().saturating_sub(own);
            signed(limit.saturating_add(swap))
        }
        (Some(_) | None, _) => signed(limit.saturating_mul(2)),
    };
    let reserved = container.resources.memory_reserved.min(limit);
    MemoryLimit { limit, with_swap, reserved }
}
