//! Renews this host's lease on the witness, and changes the settings. [`muster_logic::volumes::witness`] decides what
//! the leases mean.

use std::sync::Arc;
use std::time::Duration;

use data_encoding::BASE64;
use tokio::time::{Instant, MissedTickBehavior};

use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::calls::ProbeWitness;
use muster_api::{ApiError, Principal, SetWitness, WitnessView};
use muster_logic::core::{Core, Event, StandbyEvent};
use muster_logic::volumes::witness::{
    ID_LABEL, LOCATION_LABEL, RENEWAL_INTERVAL, peer_of, settings_name,
};
use muster_model::{HostId, Liveness, StoredChange, StoredInfo};
use muster_views::witness::overview;
use muster_witness::{Settings, Witness, WitnessError};

/// Timeout for the peer's probe step, and for both hosts to apply new settings.
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// Polling interval for the latter.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Steps of a probe. Each host reads a file that has changed since its own last write.
const PROBE_STEPS: u32 = 4;

fn read(core: &Core) -> Option<Settings> {
    core.state().stored_json(&settings_name())
}

/// Runs one round after the other until the agent stops.
pub(crate) async fn run(cluster: Arc<Cluster>) {
    let mut ticker = tokio::time::interval(RENEWAL_INTERVAL);
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut connection: Option<(Settings, Witness)> = None;
    let mut was_ok = true;
    loop {
        // Commits wait until the lease has the end of a session. Both branches are cancel-safe.
        tokio::select! {
            _ = ticker.tick() => {}
            () = cluster.sync.ending.notified() => {}
        }
        let nonce = rand::random();
        let next = cluster.core.query(move |core| Some((core.witness_round(nonce)?, read(core)?)));
        let Ok(Some((round, settings))) = next.await else {
            let is_configured = cluster.core.query(|core| read(core).is_some()).await != Ok(false);
            if !is_configured {
                cluster.core.pause(RENEWAL_INTERVAL).await;
            }
            continue;
        };
        let renew = async {
            let known = connection.take().filter(|(known, _)| *known == settings);
            let witness = known.map_or_else(|| Witness::new(&settings), |(_, known)| Ok(known))?;
            connection.insert((settings, witness)).1.renew(&cluster.host, &round.lease).await
        };
        let result = renew.await.map_err(|error| error.to_string());
        match (&result, std::mem::replace(&mut was_ok, result.is_ok())) {
            (Err(error), true) => tracing::warn!(%error, "cannot renew the lease on the witness"),
            (Ok(_), false) => tracing::info!("the witness is reachable again"),
            (Ok(_), true) | (Err(_), false) => {}
        }
        cluster.core.event(Event::Standby(Box::new(StandbyEvent::Witnessed(round, result)))).await;
    }
}

/// Takes this host's turn in a probe of the other host.
pub(crate) async fn answer_probe(cluster: &Cluster, call: ProbeWitness) -> Result<bool, ApiError> {
    let turn = async { Witness::new(&call.settings)?.probe(call.probe, call.step).await };
    turn.await.map(|()| true).map_err(|error| unusable(cluster, &error))
}

impl Agent {
    /// Sets or removes the witness, and waits until both hosts have followed.
    pub(crate) async fn change_witness(
        &self,
        principal: &Principal,
        request: SetWitness,
    ) -> Result<WitnessView, ApiError> {
        let cluster = self.cluster()?;
        let result = self.store_witness(&cluster, request).await;
        // A location that was refused may contain credentials.
        let change = AuditChange::to(
            "volume protect --witness".to_owned(),
            result.as_ref().cloned().unwrap_or_default(),
        );
        self.audit_change(&principal.by(), change, &result).await;
        result?;
        await_hosts(&cluster).await
    }

    /// Returns the new location.
    async fn store_witness(
        &self,
        cluster: &Cluster,
        request: SetWitness,
    ) -> Result<String, ApiError> {
        let SetWitness { location, environment, ca_certificate } = request;
        let (before, is_removal) = (cluster.core.query(read).await?, location == SetWitness::NONE);
        if is_removal && before.is_none() {
            return Ok(location);
        }
        let peer = cluster.core.query(move |core| live_peer(core, is_removal)).await??;
        let mut file = None;
        if !is_removal {
            // Never send credentials to another server.
            let mut settings =
                before.filter(|before| before.location == location).unwrap_or_else(|| {
                    let id = format!("{:016x}", rand::random::<u64>());
                    Settings { id, location: location.clone(), ..Settings::default() }
                });
            settings.environment = environment.unwrap_or(settings.environment);
            settings.environment.retain(|name, _| name.starts_with("AWS_"));
            settings.ca_certificate = ca_certificate.or(settings.ca_certificate);
            file = Some(encode(cluster, &settings)?);
            self.probe_witness(cluster, &settings, peer).await?;
        }
        cluster.change_stored(vec![StoredChange { name: settings_name(), file }]).await?;
        Ok(location)
    }

    /// Checks that both hosts can write to the witness, and see each other's writes.
    async fn probe_witness(
        &self,
        cluster: &Cluster,
        settings: &Settings,
        peer: Option<HostId>,
    ) -> Result<(), ApiError> {
        let failed = |error: WitnessError| unusable(cluster, &error);
        let (mut witness, probe) = (Witness::new(settings).map_err(failed)?, rand::random());
        let steps = async {
            witness.prepare(probe).await.map_err(failed)?;
            for step in 0..PROBE_STEPS {
                if let Some(peer) = peer.as_ref().filter(|_| step % 2 == 1) {
                    let call = ProbeWitness { settings: settings.clone(), probe, step };
                    cluster.call(peer, &call, PEER_TIMEOUT).await?;
                } else {
                    witness.probe(probe, step).await.map_err(failed)?;
                }
            }
            Ok(())
        };
        let result: Result<(), ApiError> = steps.await;
        if let Err(error) = witness.clean_up(probe, result.is_err()).await {
            tracing::debug!(%error, "cannot remove the probe from the witness");
        }
        result
    }
}

fn unusable(cluster: &Cluster, error: &WitnessError) -> ApiError {
    let host = &cluster.settings.name;
    ApiError::user(format!("host `{host}` cannot use the witness: {error}")).hint(error.hint())
}

/// Returns the other host of a pair. Fails if the witness may not change now.
fn live_peer(core: &Core, is_removal: bool) -> Result<Option<HostId>, ApiError> {
    let members = core.membership().members();
    if members.len() > 1 && !is_removal {
        let message =
            format!("a witness is for two hosts, and this cluster has {}", members.len() + 1);
        return Err(ApiError::user(message).hint("use no witness: a majority of the hosts decides"));
    }
    let only = members.keys().next().filter(|_| members.len() == 1);
    let peer = peer_of(core.state(), core.me()).or(only);
    if let Some(dead) = peer.filter(|peer| core.membership().liveness(peer) == Liveness::Dead) {
        let name = core.view().host_name(dead);
        let message = format!("cannot change the witness while host `{name}` is not responding");
        return Err(ApiError::cluster(message).hint(format!(
            "bring it back, or power it off and run `muster host forget --force {name}`"
        )));
    }
    Ok(peer.cloned())
}

fn encode(cluster: &Cluster, settings: &Settings) -> Result<(StoredInfo, String), ApiError> {
    let content = serde_json::to_vec(settings).expect("strings are valid JSON");
    let kib_max = settings_name().kind.kib_max();
    if content.len() > kib_max << 10 {
        let message = format!("the settings of the witness are larger than {kib_max} KiB");
        return Err(ApiError::user(message).hint("pass only the server's own CA to `--cacert`"));
    }
    let labels = [(ID_LABEL, &settings.id), (LOCATION_LABEL, &settings.location)];
    let labels = labels.map(|(name, value)| (name.to_owned(), value.clone())).into();
    let (now, size) = (cluster.core.now().wall, content.len() as u64);
    let info = StoredInfo { created: now, updated: now, size, labels, ..StoredInfo::default() };
    Ok((info, BASE64.encode(&content)))
}

/// Waits until both hosts hold leases, or have stopped using a removed witness.
async fn await_hosts(cluster: &Cluster) -> Result<WitnessView, ApiError> {
    let deadline = Instant::now() + PEER_TIMEOUT;
    loop {
        let query =
            |core: &Core| (overview(&core.view()), peer_of(core.state(), core.me()).is_some());
        let (view, is_in_use) = cluster.core.query(query).await?;
        let problem = match view.problems.values().next() {
            Some(problem) => problem.as_str(),
            None if view.location.is_none() && is_in_use => "the other host still uses the witness",
            None => return Ok(view),
        };
        if Instant::now() > deadline {
            return Err(ApiError::cluster(format!("the setting was stored, but {problem}"))
                .hint("run `muster doctor`"));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
