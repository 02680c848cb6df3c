//! Shows a CA that the cluster controls a name: all live hosts answer its challenge, because the DNS
//! may point to any of them, or a program of the user changes the DNS.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::join_all;

use crate::cluster::Cluster;
use crate::rpc::calls;
use muster_api::ApiError;
use muster_certificates::acme::{ChallengeResponse, ChallengeSolver};
use muster_logic::core::Core;
use muster_model::{Challenge, HostId, Liveness};
use muster_runtime::subprocess::{call, check_executable};

/// Timeout for another host, whose ingress has to apply the change.
const HOST_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for the program, which may wait until all DNS servers have the record.
const PROGRAM_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum length of the program's error output in an error message, in characters.
const STDERR_MAX: usize = 300;

/// Uses the hosts of this cluster, or the program.
pub(super) struct ClusterSolver<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) program: Option<&'a str>,
}

#[async_trait]
impl ChallengeSolver for ClusterSolver<'_> {
    async fn present(&self, evidence: &ChallengeResponse) -> Result<Option<String>, String> {
        match evidence {
            ChallengeResponse::Served(challenge) => Ok(self.serve(challenge, false).await),
            ChallengeResponse::Record { name, value } => {
                self.run("present", name, value).await.map(|()| None)
            }
        }
    }

    async fn withdraw(&self, evidence: &ChallengeResponse) {
        let problem = match evidence {
            ChallengeResponse::Served(challenge) => self.serve(challenge, true).await,
            ChallengeResponse::Record { name, value } => {
                self.run("cleanup", name, value).await.err()
            }
        };
        if let Some(problem) = problem {
            tracing::warn!(problem, "cannot clean up a CA challenge");
        }
    }
}

impl ClusterSolver<'_> {
    /// Has all live hosts answer a challenge, or no longer if it `is_over`. Returns which of them do not: the others
    /// may suffice.
    async fn serve(&self, challenge: &Challenge, is_over: bool) -> Option<String> {
        let Self { cluster, program: _ } = self;
        let others = cluster.core.query(ingress_peers).await.unwrap_or_default();
        let request = &calls::Challenge { challenge: challenge.clone(), is_over };
        let remote = others.into_iter().map(|(host, name)| async move {
            let answer = cluster.call(&host, request, HOST_TIMEOUT).await;
            answer.err().map(|error| (name, ApiError::from(error).message))
        });
        let local =
            cluster.certificates.set_challenge(&cluster.ingress, challenge.clone(), is_over);
        let (here, remote) = tokio::join!(local, join_all(remote));
        let local = here.err().map(|reason| (cluster.settings.name.clone(), reason));
        let silent = local.into_iter().chain(remote.into_iter().flatten());
        let silent: Vec<String> =
            silent.map(|(name, reason)| format!("`{name}` cannot answer it: {reason}")).collect();
        (!silent.is_empty()).then(|| silent.join("; "))
    }

    async fn run(&self, verb: &str, name: &str, value: &str) -> Result<(), String> {
        let program = self.program.ok_or("no DNS record program is set")?;
        check_executable(program)?;
        let output = call(program, &[verb, name, value], "", PROGRAM_TIMEOUT).await?;
        if output.code == Some(0) {
            return Ok(());
        }
        let stderr = String::from_utf8_lossy(&output.stderr);
        let stderr: String = stderr.trim().chars().take(STDERR_MAX).collect();
        let code = output.code.map_or_else(|| "a signal".to_owned(), |code| format!("code {code}"));
        Err(format!(
            "`{program} {verb}` on `{}` ended with {code}: {stderr}",
            self.cluster.settings.name
        ))
    }
}

/// Returns all other live hosts that serve sites, with their names.
fn ingress_peers(core: &Core) -> Vec<(HostId, String)> {
    let view = core.view();
    let others = view.hosts.iter().filter(|(id, host)| {
        **id != core.me() && host.liveness == Liveness::Alive && host.facts.ingress
    });
    others.map(|(id, host)| ((*id).clone(), host.facts.name.clone())).collect()
}
