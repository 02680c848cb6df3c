//! Trends of the fake agent: constant usage, after a gap in the first step.

use async_trait::async_trait;

use super::{FakeBackend, FakeState, HOSTS, diagnostics};
use crate::{ApiError, Series, Trends, TrendsView};
use muster_model::AppName;

const END: u64 = 1_800_000_000;

fn missing(state: &FakeState) -> Vec<String> {
    diagnostics::silent_hosts(state).into_iter().map(|silent| silent.host).collect()
}

fn view(names: impl Iterator<Item = String>, seconds: u32, missing: Vec<String>) -> TrendsView {
    let step_seconds = if seconds <= 3600 { 15 } else { 300 };
    let n_steps = seconds.div_ceil(step_seconds);
    let list = |value: f64| (0..n_steps).map(|step| (step > 0).then_some(value)).collect();
    let series = names.map(|name| Series {
        name,
        cpu: list(0.25),
        memory: list(64e6),
        requests: list(2.0),
        connections: list(3.0),
        machine: None,
    });
    let start = END - u64::from(n_steps * step_seconds);
    TrendsView { start, step_seconds, series: series.collect(), missing }
}

#[async_trait]
impl Trends for FakeBackend {
    async fn app_trends(&self, app: &AppName, seconds: u32) -> Result<TrendsView, ApiError> {
        let state = self.require_cluster()?;
        let (revision, _) = state.app(app)?;
        Ok(view(revision.deployments.keys().map(ToString::to_string), seconds, missing(&state)))
    }

    async fn host_trends(&self, seconds: u32) -> Result<TrendsView, ApiError> {
        let missing = missing(&*self.require_cluster()?);
        let names = HOSTS.iter().map(ToString::to_string).filter(|name| !missing.contains(name));
        Ok(view(names, seconds, missing.clone()))
    }
}
