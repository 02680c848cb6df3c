//! Answers requests of other members, and rejects those on behalf of a third host.

use bytes::Bytes;

use super::{Request, Response, decode, encode};
use crate::access::audit::AuditChange;
use crate::access::tokens::{self, validity};
use crate::cluster::Cluster;
use crate::event_loop::clock::wall_millis;
use crate::handle::Agent;
use crate::monitoring::alerts::send_test_local;
use muster_api::{ApiError, Submitted};
use muster_logic::Delta;
use muster_logic::core::{Core, Event};
use muster_model::HostId;
use muster_swarm::Actor;

impl Agent {
    /// Answers an encoded request.
    pub(crate) async fn handle_encoded(
        &self,
        cluster: &Cluster,
        from: HostId,
        request: &[u8],
    ) -> Bytes {
        let answer = match decode(request) {
            Ok(request) => self.handle_request(cluster, from, request).await,
            Err(error) => {
                tracing::warn!(%from, %error, "cannot decode a request");
                Response::Refused(ApiError::cluster(
                    "the request is unknown; this host has an older version",
                ))
            }
        };
        encode(&answer)
    }

    /// Answers a request of another member.
    pub(crate) async fn handle_request(
        &self,
        cluster: &Cluster,
        from: HostId,
        request: Request,
    ) -> Response {
        if let Some(refusal) = impersonation(&from, &request) {
            tracing::warn!(%from, %refusal, "request refused");
            let changed = AuditChange { what: request.name().to_owned(), ..AuditChange::default() };
            self.audit_change(&Actor::host(&from), changed, &Err::<(), _>(refusal.clone())).await;
            return Response::Refused(refusal);
        }
        match request {
            Request::Submit(request) => {
                submit_response(self.submit_forwarded(cluster, &Actor::host(&from), *request).await)
            }
            Request::SubmitFor(by, request) => {
                submit_response(self.submit_forwarded(cluster, &by.via(&from), *request).await)
            }
            Request::Store(delta) => store_for_peer(cluster, *delta).await,
            Request::CheckPorts(ports) => Response::PortsTaken(cluster.ports_in_use(&ports)),
            Request::CheckProxy => Response::HasProxy(cluster.has_proxy().await),
            Request::CheckAddresses(addresses) => {
                Response::AddressesHeld(muster_network::addresses_held(&addresses))
            }
            Request::CheckImage(reference) => {
                // Passed to the core so that all other hosts receive it too.
                cluster.observer.refresh().await;
                Response::ImageHere(self.has_image(&reference).await)
            }
            Request::KeepImage(image) => cluster.keep_image(&image).await,
            Request::Clock => Response::Clock(wall_millis()),
            Request::Authority(succession) => self.adopt(cluster, &from, *succession).await,
            Request::Stats(app) => {
                Response::Stats(Box::new(self.local_stats(cluster, Some(&app)).await))
            }
            Request::Trends { app, window } => {
                Response::Trends(cluster.trends.read(app.as_ref(), window, &cluster.settings.name))
            }
            Request::Paths => match self.probe_paths(cluster).await {
                Ok(found) => Response::Paths(Box::new(found)),
                Err(error) => Response::Refused(error),
            },
            Request::FindData(names) => match self.local_data(&names).await {
                Ok(copies) => Response::Data(copies),
                Err(error) => Response::Refused(error),
            },
            Request::Images => {
                self.local_images(cluster).await.map_or_else(Response::Refused, Response::Images)
            }
            Request::RemoveImages(request) => {
                let removed = self.remove_local_images(cluster, &request).await;
                removed.map_or_else(Response::Refused, Response::ImagesRemoved)
            }
            Request::Volumes => {
                self.local_volumes(cluster).await.map_or_else(Response::Refused, Response::Volumes)
            }
            Request::RemoveVolumes(request) => {
                let removed = self.remove_local_volumes(cluster, &request).await;
                removed.map_or_else(Response::Refused, Response::VolumesRemoved)
            }
            Request::CopyVolume(request) => {
                let copied = self.fetch_volume(cluster, &request).await;
                copied.map_or_else(Response::Refused, Response::VolumeCopied)
            }
            Request::BackUp(request) => {
                let saved = self.back_up_local(cluster, &request, false).await;
                saved.map_or_else(Response::Refused, Response::BackedUp)
            }
            Request::TryRepository => {
                let tried = self.try_repository(cluster).await;
                tried.map_or_else(Response::Refused, |()| Response::GoOn(true))
            }
            Request::BackingUp { app, service, step, hosts } => {
                let mut meetings = cluster.together.barriers();
                Response::GoOn(meetings.complete((app, service), (&from, step), &hosts))
            }
            Request::RestoreVolumes(order) => {
                let restored = self.restore_for_peer(cluster, &from, &order).await;
                restored.map_or_else(Response::Refused, |()| Response::Restored)
            }
            Request::Restoring { restore, step } => {
                let all = cluster.together.complete(restore, &from, step);
                all.map_or_else(Response::Refused, Response::GoOn)
            }
            Request::Promote { app, volume, host } => {
                let promoted = self.plan_promotion(cluster, &app, volume, host).await;
                promoted.map_or_else(Response::Refused, |()| Response::Promoted)
            }
            Request::RecoverVolume { name, from } => cluster
                .recover(&name, from)
                .await
                .map_or_else(Response::Refused, |()| Response::Promoted),
            Request::Challenge { challenge, is_over } => {
                let answer =
                    cluster.certificates.set_challenge(&cluster.ingress, challenge, is_over);
                let refused = |reason| Response::Refused(ApiError::cluster(reason));
                answer.await.map_or_else(refused, |()| Response::Challenged)
            }
            Request::TestChannel(receiver) => {
                let sent = send_test_local(cluster, &receiver).await;
                sent.map_or_else(Response::Refused, |()| Response::Sent)
            }
            Request::Failures => Response::Failures(cluster.failures.all()),
            Request::GitChecks => Response::GitChecks(self.git.checks()),
            Request::Check => Response::Findings(self.check_local(cluster).await),
            Request::Fix => Response::Findings(self.fix_local(cluster).await),
            Request::Reboot(boot_id) => {
                let started = cluster.reboot(&boot_id).await;
                started.map_or_else(Response::Refused, |()| Response::Rebooting)
            }
            Request::Tokens => {
                tokens::list_local(cluster).await.map_or_else(Response::Refused, Response::Tokens)
            }
            Request::RevokeToken(id) => tokens::revoke_local(cluster, &id)
                .await
                .map_or_else(Response::Refused, Response::Tokens),
            Request::CheckToken(token) => {
                let check =
                    move |core: &Core| validity::check_removals(core.state(), &from, &token);
                let checked = cluster.core.query(check).await;
                checked.map_or_else(Response::Refused, |valid| Response::TokenEnded(valid.err()))
            }
        }
    }
}

/// Returns why a request is not permitted: it acts on behalf of a host other than the authenticated one.
fn impersonation(from: &HostId, request: &Request) -> Option<ApiError> {
    let owner = match request {
        // A revision's origin is the host with its files, which may differ from the requester.
        Request::Store(delta) => {
            delta.records.iter().map(|record| &record.owner).find(|of| *of != from)?
        }
        // Reads, or acts on this host alone.
        Request::Submit(_)
        | Request::SubmitFor(..)
        | Request::CheckPorts(_)
        | Request::CheckProxy
        | Request::CheckAddresses(_)
        | Request::CheckImage(_)
        | Request::KeepImage(_)
        | Request::Authority(_)
        | Request::Stats(_)
        | Request::Trends { .. }
        | Request::Paths
        | Request::FindData(_)
        | Request::Images
        | Request::RemoveImages(_)
        | Request::Volumes
        | Request::RemoveVolumes(_)
        | Request::CopyVolume(_)
        | Request::BackUp(_)
        | Request::TryRepository
        | Request::BackingUp { .. }
        | Request::RestoreVolumes(_)
        | Request::Restoring { .. }
        | Request::Promote { .. }
        | Request::RecoverVolume { .. }
        | Request::Challenge { .. }
        | Request::TestChannel(_)
        | Request::Failures
        | Request::GitChecks
        | Request::Check
        | Request::Fix
        | Request::Reboot(_)
        | Request::Tokens
        | Request::RevokeToken(_)
        | Request::CheckToken(_)
        | Request::Clock => return None,
    };
    Some(ApiError::user(format!("host `{from}` may not write a record of host `{owner}`")))
}

fn submit_response(result: Result<Submitted, ApiError>) -> Response {
    match result {
        Ok(submitted) => Response::Submitted(submitted),
        Err(error) => Response::Refused(error),
    }
}

/// Stores data on behalf of another host.
async fn store_for_peer(cluster: &Cluster, delta: Delta) -> Response {
    match cluster.core.commit(Event::Learned(Box::new(delta))).await {
        Ok(()) => Response::Stored,
        Err(error) => Response::Refused(error),
    }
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
        let request = Request::Store(Box::new(delta));
        assert_eq!(impersonation(&"h1".into(), &request), None);
        let refusal = impersonation(&"h2".into(), &request).expect("it is of another host");
        assert_eq!(refusal.message, "host `h2` may not write a record of host `h1`");
        assert_eq!(impersonation(&"h2".into(), &Request::CheckPorts(Vec::new())), None);
    }
}
