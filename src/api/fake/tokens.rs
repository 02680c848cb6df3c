//! Tokens of the fake agent. It keeps none.

use async_trait::async_trait;

use super::FakeBackend;
use crate::{ApiError, ClusterTokens, IssuedTokens, Principal, TokenView};

#[async_trait]
impl IssuedTokens for FakeBackend {
    async fn tokens(&self) -> Result<ClusterTokens, ApiError> {
        drop(self.require_cluster()?);
        Ok(ClusterTokens::default())
    }

    async fn remove_token(&self, principal: &Principal, id: &str) -> Result<TokenView, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        Err(ApiError::not_found(format!("no token `{id}`")))
    }
}
