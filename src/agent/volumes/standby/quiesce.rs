//! Pauses the services that write to volumes of this host while the volumes are copied. The services keep their
//! connections, and resume whatever happens to the other host, the connection or this agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::Instant;

use crate::cluster::Cluster;
use crate::rpc::{PauseStatus, write_line};
use muster_docker::EngineError;
use muster_logic::core::Event;
use muster_logic::volumes::standby::is_first_keeper;
use muster_model::HostId;
use muster_swarm::{RecvStream, SendStream};

/// Maximum time for which services are paused. Clients and other members of a database wait longer for a response.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval between attempts to let services continue while Docker does not respond.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Another host's request for a pause.
pub(crate) struct Request {
    pub(crate) peer: HostId,
    pub(crate) volumes: BTreeSet<String>,
    pub(crate) with_ids: bool,
}

/// Pauses services until the other host closes its half of the stream.
#[tracing::instrument(name = "volume", skip_all, fields(id = ?request.volumes))]
pub(crate) async fn serve(
    cluster: Arc<Cluster>,
    request: Request,
    (mut to, mut from): (SendStream, RecvStream),
) {
    let _guard = cluster.pauses.lock.write().await;
    // Services that are not running must not start meanwhile.
    cluster.core.event(Event::Paused(request.volumes.clone())).await;
    let held = cluster.hold(&request, &mut to, &mut from).await;
    let result = cluster.resume().await;
    let note = match held {
        Ok(start) => {
            let paused = result.duration_since(start).as_millis();
            let millis = u64::try_from(paused).unwrap_or(u64::MAX);
            PauseStatus::Over { millis }
        }
        Err(reason) => PauseStatus::Failed(reason),
    };
    // The other host may be gone.
    let _ = write_line(&mut to, &note).await;
    let _ = to.shutdown().await;
}

impl Cluster {
    /// Returns when the services were paused.
    async fn hold(
        &self,
        request: &Request,
        to: &mut SendStream,
        from: &mut RecvStream,
    ) -> Result<Instant, String> {
        let (volumes, ids) = (&request.volumes, self.identify(request).await?);
        if request.with_ids {
            write_line(to, &PauseStatus::Ids(ids)).await.map_err(|error| error.to_string())?;
        }
        self.check_started(volumes).await?;
        let start = self.pause_writers(volumes).await?;
        let note = PauseStatus::Since(self.core.now().wall);
        write_line(to, &note).await.map_err(|error| error.to_string())?;
        let stop = self.supervisor.stop_token();
        let mut rest = [0; 64];
        // All branches are cancel-safe, since nothing is read afterwards.
        tokio::select! {
            read = from.read(&mut rest) => match read {
                Ok(0) => {}
                Ok(_) => return Err("unexpected data".to_owned()),
                Err(error) => return Err(error.to_string()),
            },
            () = tokio::time::sleep(PAUSE_TIMEOUT) => {
                return Err(format!("it took longer than {} s", PAUSE_TIMEOUT.as_secs()));
            }
            () = self.sync.silence_of(&request.peer) => return Err("it does not respond".to_owned()),
            () = stop.cancelled() => return Err("the agent is stopping".to_owned()),
        }
        self.check_paused(volumes).await.map(|()| start)
    }

    /// Checks that the volumes have their data, and returns their ids.
    async fn identify(&self, request: &Request) -> Result<BTreeMap<String, u64>, String> {
        // A new sequence number is a change, so two copies that both raised it would pause the services forever.
        let (peer, volumes) = (request.peer.clone(), request.volumes.clone());
        let is_first = self.core.query(move |core| is_first_keeper(&core.view(), &peer, &volumes));
        let (is_first, mut ids) = (is_first.await.map_err(|error| error.message)?, BTreeMap::new());
        for name in &request.volumes {
            self.storage.verify(name).await?;
            if is_first {
                self.storage.advance(name).await.map_err(|error| error.sentence())?;
            }
            ids.extend(self.storage.id_of(name).map(|id| (name.clone(), id)));
        }
        Ok(ids)
    }

    /// Pauses the services that write to volumes while this host copies them. Not cancel-safe.
    pub(crate) async fn while_paused<T>(
        &self,
        volumes: BTreeSet<String>,
        copy: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        self.check_started(&volumes).await?;
        self.while_paused_now(volumes, copy).await
    }

    /// Like [`Cluster::while_paused`], but also pauses services that have only just started.
    pub(crate) async fn while_paused_now<T>(
        &self,
        volumes: BTreeSet<String>,
        copy: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let _guard = self.pauses.lock.write().await;
        self.core.event(Event::Paused(volumes.clone())).await;
        let paused = async {
            self.pause_writers(&volumes).await?;
            let copied = tokio::time::timeout(PAUSE_TIMEOUT, copy).await.map_err(|_| {
                format!("the last changes took longer than {} s", PAUSE_TIMEOUT.as_secs())
            })??;
            self.check_paused(&volumes).await.map(|()| copied)
        };
        let result = paused.await;
        self.resume().await;
        result
    }

    /// Returns a service that should pass its first health check before it is paused.
    pub(crate) async fn starting_writer(
        &self,
        volumes: &BTreeSet<String>,
    ) -> Result<Option<String>, String> {
        let names = self.writers(volumes).await?;
        let containers = self.engine.containers().await.map_err(|error| error.sentence())?;
        Ok(self.pauses.postponed_by(&names, &containers))
    }

    async fn check_started(&self, volumes: &BTreeSet<String>) -> Result<(), String> {
        match self.starting_writer(volumes).await? {
            Some(name) => {
                Err(format!("container `{name}` has not passed its first health check yet"))
            }
            None => Ok(()),
        }
    }

    /// Returns when the pause began.
    async fn pause_writers(&self, volumes: &BTreeSet<String>) -> Result<Instant, String> {
        let names = self.writers(volumes).await?;
        self.pauses.set(names.clone()).await?;
        let start = Instant::now();
        let pause = names.iter().map(|name| self.engine.pause(name, true));
        try_join_all(pause).await.map(|_| start).map_err(|error| error.sentence())
    }

    /// A container may have started after the writers were listed.
    async fn check_paused(&self, volumes: &BTreeSet<String>) -> Result<(), String> {
        match self.writers(volumes).await?.first() {
            Some(name) => Err(format!("container `{name}` was started in the meantime")),
            None => Ok(()),
        }
    }

    /// Returns the running containers that can write to these volumes.
    pub(crate) async fn writers(
        &self,
        volumes: &BTreeSet<String>,
    ) -> Result<BTreeSet<String>, String> {
        let all = volumes.iter().map(|volume| self.storage.volume_writers(volume));
        let all = try_join_all(all).await.map_err(|error: EngineError| error.sentence())?;
        Ok(all.into_iter().flatten().collect())
    }

    /// Resumes all containers that this agent or an earlier one has paused. Returns the time at which they resumed.
    pub(super) async fn resume(&self) -> Instant {
        let names = self.pauses.all();
        loop {
            let resume = names.iter().map(|name| self.engine.pause(name, false));
            let Err(error) = try_join_all(resume).await else { break };
            tracing::error!(%error, "cannot resume a paused service");
            if self.supervisor.stop_token().is_cancelled() {
                // The next agent tries again.
                return Instant::now();
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
        let ended_at = Instant::now();
        // The core must not see the services as paused.
        self.observer.observe().await;
        if let Err(reason) = self.pauses.set(BTreeSet::new()).await {
            tracing::warn!(reason, "services that were paused may be resumed again");
        }
        self.core.event(Event::Paused(BTreeSet::new())).await;
        ended_at
    }
}
