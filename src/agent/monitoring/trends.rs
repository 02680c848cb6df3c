//! Resource usage over the last day. Each host keeps its own [`history`], which [`sampler`] fills; the host that is asked
//! merges those of all hosts.

mod connections;
pub(crate) mod history;
mod ring;
pub(crate) mod sampler;
pub(crate) mod shared;

use std::collections::BTreeMap;

use async_trait::async_trait;

use self::history::{Window, accumulate};
use self::ring::rounded;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{ApiError, Series, Trends, TrendsView};
use muster_logic::core::Core;
use muster_model::AppName;

#[async_trait]
impl Trends for Agent {
    async fn app_trends(&self, app: &AppName, seconds: u32) -> Result<TrendsView, ApiError> {
        let (cluster, name) = (self.cluster()?, app.clone());
        let services = cluster.core.query(move |core| services(core, &name)).await??;
        self.merged_trends(&cluster, Some(app), &services, seconds).await
    }

    async fn host_trends(&self, seconds: u32) -> Result<TrendsView, ApiError> {
        let cluster = self.cluster()?;
        self.merged_trends(&cluster, None, &[], seconds).await
    }
}

impl Agent {
    /// Returns the trends of an app's services, or of the hosts. `expected` get a series even without any data.
    async fn merged_trends(
        &self,
        cluster: &Cluster,
        app: Option<&AppName>,
        expected: &[String],
        seconds: u32,
    ) -> Result<TrendsView, ApiError> {
        // Fetch the full window at this resolution, so that one cached answer serves every period.
        let window = Window::covering(seconds, cluster.core.now().wall);
        let ask = || async move {
            let request = calls::Trends { app: app.cloned(), window };
            let here = async { Ok(cluster.trends.read(app, window, &cluster.settings.name)) };
            let (told, silent) = self.call_all(cluster, here, &request, RPC_TIMEOUT).await?;
            let series = told.into_iter().flat_map(|(_, series)| series);
            let missing = silent.into_iter().map(|silent| silent.host).collect();
            Ok::<_, ApiError>(merge(window, expected, series, missing))
        };
        let cached = cluster.trends.cached(app, window);
        let whole = cached.get_or_try_init(ask).await?;
        Ok(last(whole.clone(), window, seconds))
    }
}

fn services(core: &Core, app: &AppName) -> Result<Vec<String>, ApiError> {
    let revision = core.state().winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    Ok(revision.deployments.keys().map(ToString::to_string).collect())
}

/// Sums series with the same name. The result has a gap only where all of them do.
fn merge(
    window: Window,
    expected: &[String],
    parts: impl Iterator<Item = Series>,
    missing: Vec<String>,
) -> TrendsView {
    let unknown = |name: &String| Series::unknown(name.clone(), window.n_steps());
    let mut sums: BTreeMap<_, _> =
        expected.iter().map(|name| (name.clone(), unknown(name))).collect();
    for mut part in parts {
        let sum = sums.entry(part.name.clone()).or_insert_with_key(unknown);
        for (sums, values) in sum.lists().into_iter().zip(part.lists()) {
            accumulate(sums, values);
        }
    }
    let mut series: Vec<Series> = sums.into_values().collect();
    for value in series.iter_mut().flat_map(Series::lists).flatten().flatten() {
        *value = rounded(*value);
    }
    TrendsView { start: window.start(), step_seconds: window.step_seconds(), series, missing }
}

/// Returns the steps that cover the last `seconds`.
fn last(mut view: TrendsView, window: Window, seconds: u32) -> TrendsView {
    let n_older = window.n_steps().saturating_sub(seconds.div_ceil(view.step_seconds) as usize);
    view.start += n_older as u64 * u64::from(view.step_seconds);
    for list in view.series.iter_mut().flat_map(Series::lists) {
        list.drain(..n_older);
    }
    view
}

#[cfg(test)]
mod tests;
