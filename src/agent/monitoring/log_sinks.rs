//! Forwards the output of containers to syslog, Loki or a file. Every host forwards its own.
//!
//! `forward` follows the containers. This file manages the sinks.

pub(crate) mod forward;

use async_trait::async_trait;

use super::destinations::check_local;
use crate::apps::stored::managed::read_all;
use crate::handle::Agent;
use muster_api::{AddLogSink, ApiError, LogLine, LogSinkView, LogSinks, Principal, StoredChanged};
use muster_logic::core::Core;
use muster_model::{LogSink, ReplicaId, StoredKind, StoredName};
use muster_monitoring::log_sinks::formats::Entry;
use muster_monitoring::log_sinks::sink::{self, Sink, Target};

#[async_trait]
impl LogSinks for Agent {
    async fn log_sinks(&self) -> Result<Vec<LogSinkView>, ApiError> {
        let cluster = self.cluster()?;
        let sinks = cluster.core.query(|core| read_all(core.state(), StoredKind::Sink)).await?;
        let failures = self.delivery_failures(&cluster).await?;
        let view = |(name, sink): (String, LogSink)| LogSinkView {
            failures: failures(&StoredName::new(StoredKind::Sink, &name)),
            name,
            url: sink::redacted_url(&sink.url),
            apps: sink.apps,
        };
        Ok(sinks.into_iter().map(view).collect())
    }

    async fn add_log_sink(
        &self,
        principal: &Principal,
        request: AddLogSink,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let AddLogSink { name, url, apps, test } = request;
        let checked = async {
            let target = Target::parse(&url).map_err(ApiError::user)?;
            if matches!(target, Target::File(_)) {
                check_local(principal, "a file")?;
            }
            if test {
                send_test(target, &cluster.settings.name).await?;
            }
            // A sink that is replaced continues where it was.
            let name = name.clone();
            let old = move |core: &Core| read_all(core.state(), StoredKind::Sink).remove(&name);
            let old: Option<LogSink> = cluster.core.query(old).await?;
            let since = old.map_or_else(|| cluster.core.now().wall, |old| old.since);
            Ok(LogSink { url, apps, since })
        };
        self.add_destination(principal, StoredName::new(StoredKind::Sink, &name), checked).await
    }

    async fn remove_log_sink(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<StoredChanged, ApiError> {
        self.remove_destination(principal, StoredName::new(StoredKind::Sink, name)).await
    }
}

async fn send_test(target: Target, host: &str) -> Result<(), ApiError> {
    let line = LogLine {
        replica: ReplicaId { app: "muster".into(), service: "test".into(), index: 1 },
        host: host.to_owned(),
        stderr: false,
        line: "this is a test: container logs will arrive here".to_owned(),
        container: None,
    };
    let entry = Entry { time: jiff::Timestamp::now(), line };
    Sink::new(target).send(&[entry]).await.map_err(|error| {
        ApiError::user(format!("`{host}` cannot send a test line: {error}"))
            .hint("correct the URL, or add the sink anyway with `--no-test`")
    })
}
