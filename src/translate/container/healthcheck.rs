//! Health checks.

use crate::scope::millis;
use muster_compose::project::Service;
use muster_model::HealthSpec;

/// Returns the health check of a service. `None` means that of the image.
pub(crate) fn convert(service: &Service) -> Option<HealthSpec> {
    let check = service.healthcheck.as_ref()?;
    if check.disable {
        return Some(HealthSpec { test: Some(vec!["NONE".to_owned()]), ..HealthSpec::default() });
    }
    Some(HealthSpec {
        test: check.test.clone().filter(|args| !args.is_empty()),
        interval_ms: check.interval.map(millis),
        timeout_ms: check.timeout.map(millis),
        retries: check.retries,
        start_period_ms: check.start_period.map(millis),
        start_interval_ms: check.start_interval.map(millis),
    })
}
