//! Resource usage over the last day. Each host keeps its own history, which [`sampler`] fills; the host that is asked
//! merges those of all hosts.

pub(crate) mod sampler;

use async_trait::async_trait;

use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::client::RPC_TIMEOUT;
use muster_api::{ApiError, Trends, TrendsView};
use muster_logic::core::Core;
use muster_model::AppName;
use muster_monitoring::trends::history::Window;
use muster_monitoring::trends::{last, merge};

#[async_trait]
impl Trends for Agent {
    async fn app_trends(&self, app: &AppName, seconds: u32) -> Result<TrendsView, ApiError> {
        let (cluster, name) = (self.cluster()?, app.clone());
        let services = cluster.core.query(move |core| services(core, &name)).await??;
        cluster.merged_trends(Some(app), &services, seconds).await
    }

    async fn host_trends(&self, seconds: u32) -> Result<TrendsView, ApiError> {
        let cluster = self.cluster()?;
        cluster.merged_trends(None, &[], seconds).await
    }
}

impl Cluster {
    /// Returns the trends of an app's services, or of the hosts. `expected` get a series even without any data.
    async fn merged_trends(
        &self,
        app: Option<&AppName>,
        expected: &[String],
        seconds: u32,
    ) -> Result<TrendsView, ApiError> {
        // Fetch the full window at this resolution, so that one cached answer serves every period.
        let window = Window::covering(seconds, self.core.now().wall);
        let fetch = || async move {
            let request = calls::Trends { app: app.cloned(), window };
            let local = async { Ok(self.trends.read(app, window, &self.settings.name)) };
            let (reports, silent) = self.call_all(local, &request, RPC_TIMEOUT).await?;
            let series = reports.into_iter().flat_map(|(_, series)| series);
            let missing = silent.into_iter().map(|silent| silent.host).collect();
            Ok::<_, ApiError>(merge(window, expected, series, missing))
        };
        let cached = self.trends.cached(app, window);
        let whole = cached.get_or_try_init(fetch).await?;
        Ok(last(whole.clone(), window, seconds))
    }
}

fn services(core: &Core, app: &AppName) -> Result<Vec<String>, ApiError> {
    let revision = core.state().winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    Ok(revision.deployments.keys().map(ToString::to_string).collect())
}
