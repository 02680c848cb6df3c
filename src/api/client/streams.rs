//! Streaming calls: logs and events.

use super::{Client, ClientError, WORK, pieces, post_json};
use crate::wire::{decode_items, lines};
use crate::{ApiError, ClusterEvent, EventsQuery, FollowItem, LogLine, LogsQuery};
use muster_docker::BoxStream;

impl Client {
    /// [`crate::Backend::logs`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn logs(
        &self,
        query: &LogsQuery,
    ) -> Result<BoxStream<Result<LogLine, ApiError>>, ClientError> {
        Ok(lines(self.all_logs(query).await?))
    }

    /// Like [`Client::logs`], and also returns which hosts are missing or back if the query asks for it.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn all_logs(
        &self,
        query: &LogsQuery,
    ) -> Result<BoxStream<Result<FollowItem<LogLine>, ApiError>>, ClientError> {
        let response = self.send(post_json("/v1/logs", query), Some(WORK)).await?;
        Ok(decode_items(pieces(response)))
    }

    /// [`crate::Backend::events`]. An error is the last item.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn events(
        &self,
        query: &EventsQuery,
    ) -> Result<BoxStream<Result<FollowItem<ClusterEvent>, ApiError>>, ClientError> {
        let response = self.send(post_json("/v1/events", query), Some(WORK)).await?;
        Ok(decode_items(pieces(response)))
    }
}
