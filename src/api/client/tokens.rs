//! Join tokens and invitations that have been handed out.

use super::{Client, ClientError, WORK};
use crate::{ClusterTokens, RemoveToken, TokenView};

impl Client {
    /// [`crate::IssuedTokens::tokens`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn tokens(&self) -> Result<ClusterTokens, ClientError> {
        self.get("/v1/tokens/all", WORK).await
    }

    /// [`crate::IssuedTokens::remove_token`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_token(&self, request: &RemoveToken) -> Result<TokenView, ClientError> {
        self.post("/v1/tokens/remove", request, WORK).await
    }
}
