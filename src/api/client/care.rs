//! Alerts, forwarded logs, and checks of all hosts.

use super::{Client, ClientError, WORK};
use crate::{
    AddChannel, AddLogSink, AlertsView, ChannelTested, Finding, LogSinkView, NameRequest,
    StoredChanged,
};

impl Client {
    /// [`crate::Alerts::alerts`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn alerts(&self) -> Result<AlertsView, ClientError> {
        self.get("/v1/alerts", WORK).await
    }

    /// [`crate::Alerts::add_channel`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn add_channel(&self, request: &AddChannel) -> Result<StoredChanged, ClientError> {
        self.post("/v1/alerts/channels/add", request, WORK).await
    }

    /// [`crate::Alerts::remove_channel`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_channel(
        &self,
        request: &NameRequest,
    ) -> Result<StoredChanged, ClientError> {
        self.post("/v1/alerts/channels/remove", request, WORK).await
    }

    /// [`crate::Alerts::test_channel`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn test_channel(&self, request: &NameRequest) -> Result<ChannelTested, ClientError> {
        self.post("/v1/alerts/channels/test", request, WORK).await
    }

    /// [`crate::LogSinks::log_sinks`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn log_sinks(&self) -> Result<Vec<LogSinkView>, ClientError> {
        self.get("/v1/logs/sinks", WORK).await
    }

    /// [`crate::LogSinks::add_log_sink`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn add_log_sink(&self, request: &AddLogSink) -> Result<StoredChanged, ClientError> {
        self.post("/v1/logs/sinks/add", request, WORK).await
    }

    /// [`crate::LogSinks::remove_log_sink`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_log_sink(
        &self,
        request: &NameRequest,
    ) -> Result<StoredChanged, ClientError> {
        self.post("/v1/logs/sinks/remove", request, WORK).await
    }

    /// [`crate::Checks::check_hosts`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn check_hosts(&self) -> Result<Vec<Finding>, ClientError> {
        self.get("/v1/doctor", WORK).await
    }

    /// [`crate::Checks::fix_hosts`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn fix_hosts(&self) -> Result<Vec<Finding>, ClientError> {
        self.post("/v1/doctor/fix", &(), WORK).await
    }
}
