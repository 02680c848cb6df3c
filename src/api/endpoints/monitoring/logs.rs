//! API for container logs.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::response::Response;
use regex_lite::Regex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::with_similar_app;
use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, pieces, post_json};
use crate::handler::RequestContext;
use crate::handler::bodies::stream_with_body;
use crate::handler::revocation::{Needed, while_allowed};
use crate::wire::{decode_items, lines};
use crate::{ApiError, FollowItem};
use muster_docker::{BoxStream, leading_time};
use muster_model::{AppName, ProjectRole, ReplicaId, ServiceName};

endpoints! {
    impl Backend {
        /// Returns the container output of an app, merged from all hosts. With `follow`, includes hosts that come back
        /// or join later.
        fn logs(query: LogsQuery) -> BoxStream<Result<FollowItem<LogLine>, ApiError>> {
            POST "/v1/logs", Any, handler: logs, response: Stream(LogLine);
        }
    }
}

/// Selects a part of an app's logs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct LogsQuery {
    /// App name.
    pub app: AppName,
    /// Only these services; empty means all.
    #[serde(default)]
    pub services: Vec<ServiceName>,
    /// Wait for new lines.
    #[serde(default)]
    pub follow: bool,
    /// Maximum number of lines from the end of each replica's log.
    #[serde(default)]
    pub tail: Option<u32>,
    /// Start each line with its timestamp.
    #[serde(default)]
    pub timestamps: bool,
    /// Only lines since this time, in seconds since 1970.
    #[serde(default)]
    pub since: Option<u64>,
    /// Only replicas with this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// Report the container of each line, and which hosts are missing or back. Older agents ignore this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub notes: bool,
    /// Containers that were read before, each with the time to resume from in seconds since 1970. Older agents read
    /// them from the start.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub resume: BTreeMap<String, u64>,
    /// Requests to sites in this form instead of the output of containers. Older agents ignore this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessForm>,
    /// Whether to return the output of removed containers. Older agents ignore this.
    #[serde(default, skip_serializing_if = "Previous::is_no")]
    pub previous: Previous,
    /// Only lines that match this regular expression; applied after `tail`. Older agents ignore this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grep: Option<String>,
}

/// Whether to return the output of removed containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Previous {
    /// Existing containers only.
    #[default]
    No,
    /// Both.
    Also,
    /// Removed containers only.
    Only,
}

impl Previous {
    fn is_no(&self) -> bool {
        *self == Self::No
    }
}

/// Selects lines by [`LogsQuery::grep`].
#[derive(Debug, Clone)]
pub struct Grep {
    pattern: Regex,
    /// Whether lines begin with their time, which the pattern does not see.
    timestamps: bool,
}

impl Grep {
    /// Returns `None` if the query has no pattern.
    ///
    /// # Errors
    ///
    /// A message for users, if the pattern is invalid.
    pub fn of(query: &LogsQuery) -> Result<Option<Self>, String> {
        let Some(text) = &query.grep else { return Ok(None) };
        let pattern =
            Regex::new(text).map_err(|error| format!("invalid pattern `{text}`: {error}"))?;
        Ok(Some(Self { pattern, timestamps: query.timestamps }))
    }

    /// Returns true if the line is selected.
    pub fn matches(&self, line: &LogLine) -> bool {
        let time = leading_time(line.line.as_bytes()).filter(|_| self.timestamps);
        self.pattern.is_match(&line.line[time.map_or(0, |(_, length)| length)..])
    }
}

/// Form of an access log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum AccessForm {
    /// The combined format of Apache and nginx.
    Common,
    /// One JSON object per line.
    Json,
}

impl LogsQuery {
    /// Returns a query for all existing lines of an app.
    pub fn new(app: AppName) -> Self {
        Self {
            app,
            services: Vec::new(),
            follow: false,
            tail: None,
            timestamps: false,
            since: None,
            index: None,
            notes: false,
            resume: BTreeMap::new(),
            access: None,
            previous: Previous::No,
            grep: None,
        }
    }
}

/// A line of a replica's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LogLine {
    /// Id of the replica.
    pub replica: ReplicaId,
    /// Name of its host.
    pub host: String,
    /// Whether it is from standard error.
    pub stderr: bool,
    /// The line without its line break. Invalid UTF-8 is replaced.
    pub line: String,
    /// Short id of the container; only if requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
}

async fn logs(cx: RequestContext, body: Body) -> Response {
    let lines = async |query: LogsQuery| {
        cx.permissions.require(&query.app, ProjectRole::Viewer)?;
        let needed = Needed::from([(query.app.clone(), ProjectRole::Viewer)]);
        let app = query.app.clone();
        match cx.backend.logs(query).await {
            Ok(lines) => Ok(while_allowed(&cx, needed, lines)),
            Err(error) => Err(with_similar_app(error, &app, &cx.permissions, &*cx.backend).await),
        }
    };
    stream_with_body(body, lines, cx.stop.clone()).await
}

impl Client {
    /// [`crate::Backend::logs`]. An error is the last item.
    pub async fn logs(
        &self,
        query: &LogsQuery,
    ) -> Result<BoxStream<Result<LogLine, ApiError>>, ClientError> {
        Ok(lines(self.all_logs(query).await?))
    }

    /// Like [`Client::logs`], and also returns which hosts are missing or back if the query asks for it.
    pub async fn all_logs(
        &self,
        query: &LogsQuery,
    ) -> Result<BoxStream<Result<FollowItem<LogLine>, ApiError>>, ClientError> {
        let response = self.send(post_json("/v1/logs", query), Some(CLUSTER_TIMEOUT)).await?;
        Ok(decode_items(pieces(response)))
    }
}
