//! Settings and sessions of the dashboard, and requests that it forwards.

use std::io;

use axum::body::Body;
use http_body_util::BodyExt;
use hyper::{Request, Response};

use super::{ASK, Client, ClientError, WORK};
use crate::{DashboardSettings, DashboardView, Link, LinkRequest, NameRequest, StoredChanged};

impl Client {
    /// [`crate::Dashboard::dashboard`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn dashboard(&self) -> Result<DashboardView, ClientError> {
        self.get("/v1/dashboard", ASK).await
    }

    /// [`crate::Dashboard::set_dashboard`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn set_dashboard(
        &self,
        settings: Option<&DashboardSettings>,
    ) -> Result<StoredChanged, ClientError> {
        match settings {
            Some(settings) => self.post("/v1/dashboard/enable", settings, WORK).await,
            None => self.post("/v1/dashboard/disable", &(), WORK).await,
        }
    }

    /// [`crate::Dashboard::create_link`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn create_link(&self, request: &LinkRequest) -> Result<Link, ClientError> {
        self.post("/v1/dashboard/link", request, WORK).await
    }

    /// [`crate::Dashboard::revoke_sessions`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn revoke_sessions(
        &self,
        person: &NameRequest,
    ) -> Result<StoredChanged, ClientError> {
        self.post("/v1/dashboard/revoke", person, WORK).await
    }

    /// Sends a request of another client as it is. Both bodies are streamed.
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn relay(&self, request: Request<Body>) -> Result<Response<Body>, ClientError> {
        let request = request.map(|body| body.map_err(io::Error::other).boxed_unsync());
        Ok(self.send(request, Some(WORK)).await?.map(Body::new))
    }
}
