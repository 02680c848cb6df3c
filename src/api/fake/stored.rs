//! Configs and secrets of the fake agent. It accepts every name and content.

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{
    ApiError, ConfigContent, Principal, StoreRequest, StoredChanged, StoredFiles, StoredView,
    UnstoreRequest, VariableView,
};
use muster_model::{StoredKind, StoredName};

const CHANGED: StoredChanged =
    StoredChanged { changed: true, stored: 2, alive: HOSTS.len() as u32 };

fn unknown(name: &StoredName) -> ApiError {
    ApiError::not_found(format!("the cluster has no {name}"))
}

#[async_trait]
impl StoredFiles for FakeBackend {
    async fn stored(&self) -> Result<Vec<StoredView>, ApiError> {
        let state = self.require_cluster()?;
        let view = |request: &StoreRequest| {
            let users = state.apps.iter().filter(|(_, (revision, _))| {
                revision.files().any(|file| file.stored_name().as_ref() == Some(&request.name))
            });
            StoredView {
                name: request.name.clone(),
                created: 1_800_000_000,
                updated: 1_800_000_000,
                size: request.content.len() as u64 / 4 * 3,
                labels: request.labels.clone(),
                apps: users.map(|(app, _)| app.clone()).collect(),
            }
        };
        Ok(state.stored.values().map(view).collect())
    }

    async fn variables(&self) -> Result<Vec<VariableView>, ApiError> {
        Ok(Vec::new())
    }

    async fn config_content(&self, name: &str) -> Result<ConfigContent, ApiError> {
        let name = StoredName { kind: StoredKind::Config, name: name.to_owned() };
        let state = self.require_cluster()?;
        let request = state.stored.get(&name).ok_or_else(|| unknown(&name))?;
        Ok(ConfigContent { content: request.content.clone() })
    }

    async fn store(
        &self,
        principal: &Principal,
        request: StoreRequest,
    ) -> Result<StoredChanged, ApiError> {
        let mut state = self.record_change(principal)?;
        if request.replace && !state.stored.contains_key(&request.name) {
            return Err(unknown(&request.name));
        }
        state.stored.insert(request.name.clone(), request);
        Ok(CHANGED)
    }

    async fn unstore(
        &self,
        principal: &Principal,
        request: UnstoreRequest,
    ) -> Result<StoredChanged, ApiError> {
        let mut state = self.record_change(principal)?;
        for name in request.names {
            let name = StoredName { kind: request.kind, name };
            state.stored.remove(&name).ok_or_else(|| unknown(&name))?;
        }
        Ok(CHANGED)
    }
}
