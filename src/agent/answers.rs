//! Answers requests of other members, and rejects those on behalf of a third host.

use bytes::Bytes;

use super::alerts::send_test_here;
use super::audit::Changed;
use super::clock::wall_millis;
use super::cluster::Cluster;
use super::handle::Agent;
use super::rpc::{Answer, Request, decode, encode};
use super::tokens::{self, validity};
use crate::api::{ApiError, Submitted};
use crate::docker::Engine;
use crate::logic::Delta;
use crate::logic::core::{Core, Event};
use crate::model::HostId;
use crate::network;
use crate::swarm::By;

impl<E: Engine> Agent<E> {
    /// Answers an encoded request.
    pub(super) async fn answer_bytes(
        &self,
        cluster: &Cluster<E>,
        from: HostId,
        request: &[u8],
    ) -> Bytes {
        let answer = match decode(request) {
            Ok(request) => self.answer(cluster, from, request).await,
            Err(error) => {
                tracing::warn!(%from, %error, "cannot decode a request");
                Answer::Refused(ApiError::cluster(
                    "the request is unknown; this host has an older version",
                ))
            }
        };
        encode(&answer)
    }

    /// Answers a request of another member.
    pub(super) async fn answer(
        &self,
        cluster: &Cluster<E>,
        from: HostId,
        request: Request,
    ) -> Answer {
        if let Some(refusal) = foreign(&from, &request) {
            tracing::warn!(%from, %refusal, "request refused");
            let changed = Changed { what: request.name().to_owned(), ..Changed::default() };
            self.note(&By::host(&from), changed, &Err::<(), _>(refusal.clone())).await;
            return Answer::Refused(refusal);
        }
        match request {
            Request::Submit(request) => {
                submitted(self.submit_for(cluster, &By::host(&from), *request).await)
            }
            Request::SubmitFor(by, request) => {
                submitted(self.submit_for(cluster, &by.via(&from), *request).await)
            }
            Request::Store(delta) => keep(cluster, *delta).await,
            Request::CheckPorts(ports) => Answer::PortsTaken(cluster.ports_taken(&ports)),
            Request::CheckProxy => Answer::HasProxy(cluster.has_proxy().await),
            Request::CheckAddresses(addresses) => {
                Answer::AddressesHeld(network::addresses_held(&addresses))
            }
            Request::CheckImage(reference) => {
                // Passed to the core so that all other hosts receive it too.
                cluster.observer.refresh().await;
                Answer::ImageHere(self.has_image(&reference).await)
            }
            Request::KeepImage(image) => cluster.keep_image(&image).await,
            Request::Clock => Answer::Clock(wall_millis()),
            Request::Authority(succession) => self.adopt(cluster, &from, *succession).await,
            Request::Stats(app) => {
                Answer::Stats(Box::new(self.stats_here(cluster, Some(&app)).await))
            }
            Request::Trends { app, window } => {
                Answer::Trends(cluster.trends.read(app.as_ref(), window, &cluster.settings.name))
            }
            Request::Paths => match self.look_at_paths(cluster).await {
                Ok(found) => Answer::Paths(Box::new(found)),
                Err(error) => Answer::Refused(error),
            },
            Request::FindData(names) => match self.data_here(&names).await {
                Ok(copies) => Answer::Data(copies),
                Err(error) => Answer::Refused(error),
            },
            Request::Images => {
                self.images_here(cluster).await.map_or_else(Answer::Refused, Answer::Images)
            }
            Request::RemoveImages(request) => {
                let removed = self.remove_images_here(cluster, &request).await;
                removed.map_or_else(Answer::Refused, Answer::ImagesRemoved)
            }
            Request::Volumes => {
                self.volumes_here(cluster).await.map_or_else(Answer::Refused, Answer::Volumes)
            }
            Request::RemoveVolumes(request) => {
                let removed = self.remove_volumes_here(cluster, &request).await;
                removed.map_or_else(Answer::Refused, Answer::VolumesRemoved)
            }
            Request::CopyVolume(request) => {
                let copied = self.copy_volume_here(cluster, &request).await;
                copied.map_or_else(Answer::Refused, Answer::VolumeCopied)
            }
            Request::BackUp(request) => {
                let saved = self.back_up_here(cluster, &request, false).await;
                saved.map_or_else(Answer::Refused, Answer::BackedUp)
            }
            Request::TryRepository => {
                let tried = self.try_repository(cluster).await;
                tried.map_or_else(Answer::Refused, |()| Answer::GoOn(true))
            }
            Request::BackingUp { app, service, step, hosts } => {
                let mut meetings = cluster.together.meetings();
                Answer::GoOn(meetings.complete((app, service), (&from, step), &hosts))
            }
            Request::RestoreVolumes(order) => {
                let restored = self.restore_for(cluster, &from, &order).await;
                restored.map_or_else(Answer::Refused, |()| Answer::Restored)
            }
            Request::Restoring { restore, step } => {
                let all = cluster.together.complete(restore, &from, step);
                all.map_or_else(Answer::Refused, Answer::GoOn)
            }
            Request::Promote { app, volume, host } => {
                let promoted = self.promote_here(cluster, &app, volume, host).await;
                promoted.map_or_else(Answer::Refused, |()| Answer::Promoted)
            }
            Request::RecoverVolume { name, from } => cluster
                .recover(&name, from)
                .await
                .map_or_else(Answer::Refused, |()| Answer::Promoted),
            Request::Challenge { challenge, is_over } => {
                let answer = cluster.certificates.answer(&cluster.ingress, challenge, is_over);
                let refused = |reason| Answer::Refused(ApiError::cluster(reason));
                answer.await.map_or_else(refused, |()| Answer::Challenged)
            }
            Request::TestChannel(receiver) => {
                let sent = send_test_here(cluster, &receiver).await;
                sent.map_or_else(Answer::Refused, |()| Answer::Sent)
            }
            Request::Failures => Answer::Failures(cluster.failures.all()),
            Request::GitChecks => Answer::GitChecks(self.git.checks()),
            Request::Check => Answer::Findings(self.check_here(cluster).await),
            Request::Fix => Answer::Findings(self.fix_here(cluster).await),
            Request::Reboot(boot_id) => {
                let started = cluster.reboot(&boot_id).await;
                started.map_or_else(Answer::Refused, |()| Answer::Rebooting)
            }
            Request::Tokens => {
                tokens::list_here(cluster).await.map_or_else(Answer::Refused, Answer::Tokens)
            }
            Request::RevokeToken(id) => {
                tokens::revoke_here(cluster, &id).await.map_or_else(Answer::Refused, Answer::Tokens)
            }
            Request::CheckToken(token) => {
                let check =
                    move |core: &Core| validity::check_removals(core.state(), &from, &token);
                let checked = cluster.core.look(check).await;
                checked.map_or_else(Answer::Refused, |valid| Answer::TokenEnded(valid.err()))
            }
        }
    }
}

/// Returns why a request is not permitted: it acts on behalf of a host other than the authenticated one.
fn foreign(from: &HostId, request: &Request) -> Option<ApiError> {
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

fn submitted(result: Result<Submitted, ApiError>) -> Answer {
    match result {
        Ok(submitted) => Answer::Submitted(submitted),
        Err(error) => Answer::Refused(error),
    }
}

/// Stores data on behalf of another host.
async fn keep<E: Engine>(cluster: &Cluster<E>, delta: Delta) -> Answer {
    match cluster.core.keep(Event::Learned(Box::new(delta))).await {
        Ok(()) => Answer::Stored,
        Err(error) => Answer::Refused(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Record, RecordBody, RecordKey, Version};

    #[test]
    fn row_36_a_host_stores_only_rows_of_its_own() {
        let record = Record {
            owner: "h1".into(),
            key: RecordKey::Removed("h3".into()),
            version: Version::default(),
            body: RecordBody::of(&true),
        };
        let delta = Delta { records: vec![record], revisions: Vec::new() };
        let request = Request::Store(Box::new(delta));
        assert_eq!(foreign(&"h1".into(), &request), None);
        let refusal = foreign(&"h2".into(), &request).expect("it is of another host");
        assert_eq!(refusal.message, "host `h2` may not write a record of host `h1`");
        assert_eq!(foreign(&"h2".into(), &Request::CheckPorts(Vec::new())), None);
    }
}
