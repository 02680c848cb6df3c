//! Answers requests of other members, and rejects requests on behalf of a third host.

use bytes::Bytes;
use tracing::Instrument;

use super::calls::{self, Request};
use super::peer_call::encode_refusal;
use crate::access::audit::AuditChange;
use crate::access::tokens::{self, validity};
use crate::cluster::Cluster;
use crate::event_loop::clock::wall_millis;
use crate::handle::Agent;
use crate::hosts::witness::answer_probe;
use crate::monitoring::alerts::send_test_local;
use crate::volumes::files::file_error;
use muster_api::ApiError;
use muster_api::cause::UNKNOWN_REQUEST;
use muster_logic::Delta;
use muster_logic::core::{Core, Event};
use muster_model::HostId;
use muster_monitoring::spans;
use muster_swarm::Actor;

impl Agent {
    pub(crate) async fn handle_encoded(
        &self,
        cluster: &Cluster,
        from: HostId,
        request: &[u8],
    ) -> Bytes {
        match Request::decode(request) {
            Ok((request, tag, level)) => {
                let span = spans::rpc(tag, level, &from, &cluster.host);
                Box::pin(self.handle_request(cluster, from, request)).instrument(span).await
            }
            Err(error) => {
                tracing::warn!(%from, %error, "cannot decode a request");
                encode_refusal(&ApiError::cluster(UNKNOWN_REQUEST))
            }
        }
    }

    /// Answers a request of the authenticated member `from`. A handler that writes on behalf of a host must check that
    /// the host is `from`, as `Store` does. All other handlers read, or act on this host alone.
    async fn handle_request(&self, cluster: &Cluster, from: HostId, request: Request) -> Bytes {
        match request {
            Request::Submit(call, reply) => {
                reply(self.submit_forwarded(cluster, &Actor::host(&from), *call.0).await)
            }
            Request::SubmitFor(calls::SubmitFor(by, request), reply) => {
                reply(self.submit_forwarded(cluster, &by.via(&from), *request).await)
            }
            Request::Store(call, reply) => reply(self.store_for(cluster, &from, call.0).await),
            Request::CheckPorts(call, reply) => reply(Ok(cluster.ports_in_use(&call.0))),
            Request::CheckProxy(_, reply) => reply(Ok(cluster.has_proxy().await)),
            Request::CheckAddresses(call, reply) => {
                reply(Ok(muster_network::addresses_held(&call.0)))
            }
            Request::CheckFloating(call, reply) => reply(crate::floating::check_here(&call).await),
            Request::CheckImage(call, reply) => {
                // Passed to the core so that all other hosts receive it too.
                cluster.observer.refresh().await;
                reply(Ok(self.has_image(&call.0).await))
            }
            Request::KeepImage(call, reply) => {
                reply(cluster.keep_image(&call.0).await.map(|()| true))
            }
            Request::Clock(_, reply) => reply(Ok(wall_millis())),
            Request::Authority(call, reply) => reply(self.adopt(cluster, &from, *call.0).await),
            Request::Stats(call, reply) => reply(Ok(cluster.local_stats(Some(&call.0)).await)),
            Request::Trends(calls::Trends { app, window }, reply) => {
                reply(Ok(cluster.trends.read(app.as_ref(), window, &cluster.settings.name)))
            }
            Request::Paths(_, reply) => reply(cluster.probe_paths().await),
            Request::FindData(call, reply) => reply(self.local_data(&call.0).await),
            Request::MeasureData(call, reply) => reply(cluster.measure_data(&call).await),
            Request::Images(_, reply) => reply(self.local_images(cluster).await),
            Request::RemoveImages(call, reply) => {
                reply(self.remove_local_images(cluster, &call.0).await)
            }
            Request::Volumes(_, reply) => reply(self.local_volumes(cluster).await),
            Request::BrowseVolume(call, reply) => {
                reply(self.storage.browse(&call.0.at, &call.0.filter).await.map_err(file_error))
            }
            Request::ReadChunk(call, reply) => {
                reply(self.storage.read_chunk(&call.at, call.offset).await.map_err(file_error))
            }
            Request::RemoveVolumes(call, reply) => {
                reply(self.remove_local_volumes(cluster, &call.0).await)
            }
            Request::ForgetData(call, reply) => reply(cluster.forget_data(&call.0).await),
            Request::CopyVolume(call, reply) => reply(self.fetch_volume(cluster, &call.0).await),
            Request::PrepareSnapshot(call, reply) => reply(cluster.copy_early(&call.0).await),
            Request::CloneData(call, reply) => {
                reply(async { self.cluster()?.clone_data(call).await }.await)
            }
            Request::BackUp(call, reply) => {
                reply(self.back_up_local(cluster, &call.0, false).await)
            }
            Request::TestBackups(call, reply) => reply(self.test_apps(cluster, &call.0.apps).await),
            Request::RestoreFiles(call, reply) => {
                reply(self.restore_path(cluster, &call.order, &call.path).await)
            }
            Request::ProbeWitness(call, reply) => reply(answer_probe(cluster, call).await),
            Request::TryRepository(_, reply) => {
                reply(self.try_repository(cluster).await.map(|()| true))
            }
            Request::BackingUp(calls::BackingUp { app, service, step, hosts }, reply) => {
                let mut barriers = cluster.backups.coordinator.barriers();
                reply(Ok(barriers.complete((app, service), (&from, step), &hosts)))
            }
            Request::RestoreVolumes(call, reply) => {
                reply(self.restore_for_peer(cluster, &from, &call.0).await)
            }
            Request::Restoring(call, reply) => {
                reply(cluster.backups.coordinator.complete(call.restore, &from, call.step))
            }
            Request::Promote(call, reply) => {
                reply(cluster.plan_promotion(&call.app, call.volume, call.host).await)
            }
            Request::RecoverVolume(call, reply) => {
                reply(cluster.recover(&call.name, call.from).await)
            }
            Request::Challenge(calls::Challenge { challenge, is_over }, reply) => {
                let set = cluster.certificates.set_challenge(&cluster.ingress, challenge, is_over);
                reply(set.await.map_err(ApiError::cluster))
            }
            Request::UseLink(call, reply) => reply(self.use_link(&call).await),
            Request::TestChannel(call, reply) => reply(send_test_local(cluster, &call.0).await),
            Request::Failures(_, reply) => reply(Ok(cluster.failures.all())),
            Request::GitChecks(_, reply) => reply(Ok(self.git.checks())),
            Request::Check(_, reply) => reply(Ok(self.check_local(cluster).await)),
            Request::Fix(_, reply) => reply(Ok(self.fix_local(cluster).await)),
            Request::Reboot(call, reply) => reply(cluster.reboot(&call.0).await),
            Request::Tokens(_, reply) => reply(tokens::list_local(cluster).await),
            Request::RevokeToken(call, reply) => {
                reply(tokens::revoke_local(cluster, &call.0).await)
            }
            Request::CheckToken(calls::CheckToken(token), reply) => {
                let check =
                    move |core: &Core| validity::check_removals(core.state(), &from, &token);
                reply(cluster.core.query(check).await.map(Result::err))
            }
        }
    }

    /// Stores data on behalf of another host.
    async fn store_for(
        &self,
        cluster: &Cluster,
        from: &HostId,
        delta: Box<Delta>,
    ) -> Result<(), ApiError> {
        if let Some(refusal) = impersonation(from, &delta) {
            tracing::warn!(%from, %refusal, "request refused");
            let changed = AuditChange::of("store".to_owned());
            let refused = Err(refusal);
            self.audit_change(&Actor::host(from), changed, &refused).await;
            return refused;
        }
        for revision in &delta.revisions {
            let _span = spans::rollout(&revision.app, revision.id()).entered();
            tracing::info!("storing a copy of the revision");
        }
        cluster.core.commit(Event::Learned(delta)).await
    }
}

/// Returns an error if `delta` contains a record of a host other than the authenticated one.
fn impersonation(from: &HostId, delta: &Delta) -> Option<ApiError> {
    // A revision's origin is the host with its files, which may differ from the requester.
    let owner = delta.records.iter().map(|record| &record.owner).find(|owner| *owner != from)?;
    Some(ApiError::user(format!("host `{from}` may not write a record of host `{owner}`")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_model::{Record, RecordBody, RecordKey, Version};

    #[test]
    fn row_36_host_can_only_store_its_own_records() {
        let record = Record {
            owner: "h1".into(),
            key: RecordKey::Removed("h3".into()),
            version: Version::default(),
            body: RecordBody::of(&true),
        };
        let delta = Delta { records: vec![record], revisions: Vec::new() };
        assert_eq!(impersonation(&"h1".into(), &delta), None);
        let refusal = impersonation(&"h2".into(), &delta).expect("it is of another host");
        assert_eq!(refusal.message, "host `h2` may not write a record of host `h1`");
        assert_eq!(impersonation(&"h2".into(), &Delta::default()), None);
    }
}
