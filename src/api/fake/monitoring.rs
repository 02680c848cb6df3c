//! Alerts, log sinks and checks of the fake agent. Tests of channels and sinks use real agents.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{
    Alerts, AlertsView, ApiError, Checks, Finding, LogSinkView, LogSinks, Principal, Verdict,
};

#[async_trait]
impl Alerts for FakeBackend {
    async fn alerts(&self) -> Result<AlertsView, ApiError> {
        Ok(AlertsView::default())
    }
}

#[async_trait]
impl LogSinks for FakeBackend {
    async fn log_sinks(&self) -> Result<Vec<LogSinkView>, ApiError> {
        Ok(Vec::new())
    }
}

#[async_trait]
impl Checks for FakeBackend {
    async fn check_hosts(&self) -> Result<Vec<Finding>, ApiError> {
        Ok(self.require_cluster()?.findings.clone())
    }

    async fn fix_hosts(&self, principal: &Principal) -> Result<Vec<Finding>, ApiError> {
        let mut state = self.record_change(principal)?;
        let fixed = state.findings.extract_if(.., |finding| finding.fixable);
        Ok(fixed.map(|finding| Finding { verdict: Verdict::Ok, remedy: None, ..finding }).collect())
    }
}
