//! Authorizes and audits reads of files in volumes, and sends them to their host. [`muster_storage::files`] reads.

use std::time::Duration;

use crate::access::projects::confine;
use crate::handle::Agent;
use crate::rpc::calls;
use crate::rpc::peer_call::PeerCall;
use muster_api::cause::Cause;
use muster_api::{
    ApiError, BrowseVolume, ErrorKind, Principal, VolumeContent, VolumeDownload, VolumePath,
};
use muster_logic::core::Core;
use muster_storage::files::{self, FileError};

/// Timeout for a listing or a chunk from another host. Longer than that host waits for its disk.
const RPC_TIMEOUT: Duration = Duration::from_secs(60);

impl Agent {
    pub(super) async fn handle_browse(
        &self,
        principal: &Principal,
        request: BrowseVolume,
    ) -> Result<VolumeContent, ApiError> {
        files::validate(&request.at).map_err(file_error)?;
        let call = calls::BrowseVolume(request.clone());
        let local = self.storage.browse(&request.at, &request.filter);
        let result = self.read_volume(principal, &request.at, call, local).await;
        self.audit_read(principal, "browse", &request.at, result).await
    }

    pub(super) async fn handle_download(
        &self,
        principal: &Principal,
        at: VolumePath,
    ) -> Result<VolumeDownload, ApiError> {
        files::validate(&at).map_err(file_error)?;
        let shared = (self.clone(), principal.clone(), at.clone());
        // Each chunk is authorized, so a download ends with the role.
        let read = move |offset| {
            let (agent, principal, at) = shared.clone();
            async move {
                let call = calls::ReadChunk { at: at.clone(), offset };
                agent
                    .read_volume(&principal, &at, call, agent.storage.read_chunk(&at, offset))
                    .await
            }
        };
        let result = files::download(read, file_error).await;
        let result = result.map(|(size, chunks)| VolumeDownload { size, chunks });
        let outcome = result.as_ref().map(|_| ()).map_err(ApiError::clone);
        self.audit_read(principal, "download", &at, outcome).await.and(result)
    }

    async fn read_volume<C: PeerCall>(
        &self,
        principal: &Principal,
        at: &VolumePath,
        call: C,
        local: impl Future<Output = Result<C::Response, FileError>>,
    ) -> Result<C::Response, ApiError> {
        let (cluster, VolumePath { volume, host, .. }) = (self.cluster()?, at.clone());
        cluster
            .confine(principal, move |state, by| confine::check_files(state, by, &volume))
            .await?;
        let find = move |core: &Core| {
            muster_views::hosts::find(&core.view(), &host).map(|(id, _)| id.clone())
        };
        let host = cluster.core.query(find).await??;
        if host == cluster.host {
            return local.await.map_err(file_error);
        }
        cluster.call(&host, &call, RPC_TIMEOUT).await.map_err(|error| {
            let error = ApiError::from(error);
            let is_unknown = Cause::of(&error) == Some(Cause::UnknownRequest);
            if is_unknown { muster_views::too_old(&at.host) } else { error }
        })
    }

    async fn audit_read<T>(
        &self,
        principal: &Principal,
        verb: &str,
        VolumePath { volume, host, path }: &VolumePath,
        result: Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        // The access check records denials, with a rate limit.
        if result.as_ref().is_err_and(|error| error.kind == ErrorKind::Forbidden) {
            return result;
        }
        let what = format!("volume {verb} {volume}:/{} on {host}", path.trim_start_matches('/'));
        self.audited(principal, what, result).await
    }
}

/// Converts an error for clients.
pub(crate) fn file_error(error: FileError) -> ApiError {
    let kind = match error {
        FileError::Timeout(_) | FileError::InvalidChunk(_) => ErrorKind::Cluster,
        FileError::InvalidText
        | FileError::InvalidVolume(_)
        | FileError::InvalidPath(_)
        | FileError::NotPlain { .. }
        | FileError::Unreadable { .. }
        | FileError::Changed => ErrorKind::User,
    };
    ApiError { kind, message: error.to_string(), hint: error.hint().map(str::to_owned) }
}
