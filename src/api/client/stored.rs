//! Stored configs and secrets.

use super::{ASK, Client, ClientError, WORK, escape};
use crate::{ConfigContent, StoreRequest, StoredChanged, StoredView, UnstoreRequest};

impl Client {
    /// [`crate::StoredFiles::stored`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn stored(&self) -> Result<Vec<StoredView>, ClientError> {
        self.get("/v1/stored?all=true", ASK).await
    }

    /// [`crate::StoredFiles::config_content`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn config_content(&self, name: &str) -> Result<ConfigContent, ClientError> {
        self.get(&format!("/v1/stored/configs/{}", escape(name)), ASK).await
    }

    /// [`crate::StoredFiles::store`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn store(&self, request: &StoreRequest) -> Result<StoredChanged, ClientError> {
        self.post("/v1/stored/store", request, WORK).await
    }

    /// [`crate::StoredFiles::unstore`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn unstore(&self, request: &UnstoreRequest) -> Result<StoredChanged, ClientError> {
        self.post("/v1/stored/remove", request, WORK).await
    }
}
