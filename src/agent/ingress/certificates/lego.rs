//! Runs the containers that [`muster_certificates::lego`] describes.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::cluster::Cluster;
use crate::containers::tool::{Tool, ToolContainer};
use muster_api::ApiError;
use muster_certificates::lego;
use muster_docker::ExecOutput;
use muster_model::{AcmeAccount, ContainerSpec, DnsProvider, KeyPair, PullPolicy};

pub(super) const TOOL: Tool = Tool { app: "muster.certificates", name: "lego" };
/// Timeout of an order. It ends before that of the caller, so that the container is removed.
const ORDER_TIMEOUT: Duration = Duration::from_secs(840);
/// Timeout of a check, including the pull. A user is waiting.
const CHECK_TIMEOUT: Duration = Duration::from_secs(90);
/// Maximum size of the output in bytes.
const OUTPUT_MAX: usize = 1 << 20;

/// lego with a provider.
pub(super) struct Lego<'a> {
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
        let started = TOOL.start(self.cluster, spec, BTreeMap::new()).await;
        let mut container = started.map_err(|error| error.sentence())?;
        let output = timeout_at(deadline, self.output(&mut container)).await;
        if let Err(error) = container.remove().await {
            tracing::warn!(%error, "cannot remove the lego container");
        }
        output.map_err(late)?
    }

    async fn output(&self, container: &mut ToolContainer<'_>) -> Result<String, String> {
        let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
        while let Some(next) =
            container.read().await.filter(|_| stdout.len() + stderr.len() < OUTPUT_MAX)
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
        Err("cannot read the output of lego".to_owned())
    }
}
