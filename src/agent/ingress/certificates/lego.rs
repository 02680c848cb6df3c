//! Runs the containers that [`muster_logic::ingress::certificates::lego`] describes.

use std::time::Duration;

use futures_util::StreamExt;
use tokio::time::{Instant, timeout_at};

use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::ApiError;
use muster_docker::{Console, CreateContainer, EngineError, ExecOutput};
use muster_logic::ingress::certificates::lego;
use muster_model::{
    AcmeAccount, ContainerSpec, DnsProvider, Generation, KeyPair, PullPolicy, ReplicaId,
    WallSeconds,
};

/// The app in the labels of the containers. No app can have this name.
const APP: &str = "muster.certificates";
/// Timeout of an order. It ends before that of the caller, so that the container is removed.
const ORDER_TIMEOUT: Duration = Duration::from_secs(840);
/// Timeout of a check, including the pull. A user is waiting.
const CHECK_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum size of the output in bytes.
const OUTPUT_MAX: usize = 1 << 20;

/// lego with a provider.
pub(super) struct Lego<'a> {
    pub(super) agent: &'a Agent,
    pub(super) cluster: &'a Cluster,
    pub(super) provider: &'a DnsProvider,
}

impl Lego<'_> {
    /// Checks that the image runs, and knows the provider.
    pub(super) async fn check(&self) -> Result<(), ApiError> {
        self.run(lego::probe(self.provider), CHECK_TIMEOUT).await.map(drop).map_err(|reason| {
            ApiError::user(format!(
                "cannot use the DNS provider `{}`: {reason}",
                self.provider.name
            ))
            .hint("check its code at https://go-acme.github.io/lego/dns/, and `--dns-image`")
        })
    }

    /// Orders a certificate.
    pub(super) async fn obtain(
        &self,
        account: &AcmeAccount,
        host: &str,
    ) -> Result<KeyPair, String> {
        let spec =
            lego::order(account, self.provider, host).ok_or("lego cannot use the account's key")?;
        let output = self.run(spec, ORDER_TIMEOUT).await?;
        lego::key_pair(&output).ok_or_else(|| "lego returned no certificate".to_owned())
    }

    async fn run(&self, spec: ContainerSpec, limit: Duration) -> Result<String, String> {
        let (deadline, late) = (Instant::now() + limit, |_| {
            format!("lego did not finish within {} s", limit.as_secs())
        });
        let fetch = self.cluster.fetch_image(&spec.image, PullPolicy::Missing);
        timeout_at(deadline, fetch).await.map_err(late)??;
        let index = rand::random();
        let container = CreateContainer {
            name: format!("muster-lego-{index}"),
            usual_name: None,
            replica: ReplicaId { app: APP.into(), service: "lego".into(), index },
            generation: Generation(self.cluster.core.now().wall.0),
            revision: String::new(),
            spec_hash: String::new(),
            cluster: self.cluster.identity.cluster().to_owned(),
            spec,
            volumes: Default::default(),
            networks: Vec::new(),
            joins: None,
            resolver: None,
            devices: Vec::new(),
            step: None,
            service_names: Default::default(),
        };
        let id = self.agent.engine.run(&container).await.map_err(|error| error.sentence())?;
        let output = timeout_at(deadline, self.output(&id)).await;
        if let Err(error) = self.agent.engine.remove(&id).await {
            tracing::warn!(%error, "cannot remove the lego container");
        }
        output.map_err(late)?
    }

    async fn output(&self, id: &str) -> Result<String, String> {
        let lost = "cannot read the output of lego";
        let console = self.agent.engine.attach(id).await.map_err(|error| error.sentence())?;
        // Dropping the input would end the connection of some engines.
        let Console { input: _input, mut output, .. } = console.ok_or(lost)?;
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        while let Some(next) =
            output.next().await.filter(|_| stdout.len() + stderr.len() < OUTPUT_MAX)
        {
            match next.map_err(|error| error.sentence())? {
                ExecOutput::Output(bytes) => stdout.extend(bytes),
                ExecOutput::Errors(bytes) => stderr.extend(bytes),
                ExecOutput::Ended(0) => return Ok(String::from_utf8_lossy(&stdout).into_owned()),
                ExecOutput::Ended(code) => {
                    let reason = lego::failure(self.provider, &String::from_utf8_lossy(&stderr));
                    return Err(format!("lego exited with code {code}: {reason}"));
                }
            }
        }
        Err(lost.to_owned())
    }
}

/// Removes the containers of an agent that stopped during an order. `started` is the start of this one.
pub(super) async fn remove_leftovers(
    agent: &Agent,
    started: WallSeconds,
) -> Result<(), EngineError> {
    for container in agent.engine.containers().await? {
        if container.replica.app.as_str() == APP && container.generation.0 < started.0 {
            agent.engine.remove(&container.id).await?;
        }
    }
    Ok(())
}
