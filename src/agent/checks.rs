//! Lets all hosts check themselves for `muster doctor`, and repair what is safe to repair.

use std::time::Duration;

use async_trait::async_trait;

use super::alerts::problems::describe;
use super::audit::Changed;
use super::cluster::Cluster;
use super::handle::Agent;
use super::rpc::{Answer, Request};
use crate::api::{ApiError, Asker, Checks, Finding, SilentHost, Verdict};
use crate::docker::Engine;
use crate::doctor::{self, Standing, Subject};
use crate::logic::alerts::standbys::{Overdue, overdue};
use crate::model::StoredName;

/// Timeout per host. Detecting a hung Docker daemon takes 20 s.
const CHECK: Duration = Duration::from_secs(45);

#[async_trait]
impl<E: Engine> Checks for Agent<E> {
    async fn check_hosts(&self) -> Result<Vec<Finding>, ApiError> {
        let cluster = self.cluster()?;
        let mut all = self.on_all(&cluster, self.check_here(&cluster), &Request::Check).await?;
        let now = cluster.core.now().wall;
        let late = cluster.core.look(move |core| overdue(&core.view(), now)).await?;
        all.extend(late.iter().map(unprotected));
        Ok(all)
    }

    async fn fix_hosts(&self, asker: &Asker) -> Result<Vec<Finding>, ApiError> {
        let cluster = self.cluster()?;
        let result = self.on_all(&cluster, doctor::fix(Standing::Member), &Request::Fix).await;
        let fixed = result.iter().flatten().filter(|one| one.verdict == Verdict::Ok);
        let fixed =
            fixed.map(|one| format!("{}: {}", one.host.as_deref().unwrap_or_default(), one.found));
        let (what, new) = ("doctor --fix".to_owned(), fixed.collect::<Vec<_>>().join("; "));
        self.note(&asker.by(), Changed { what, new, ..Changed::default() }, &result).await;
        result
    }
}

impl<E: Engine> Agent<E> {
    /// Returns the findings of all hosts.
    async fn on_all(
        &self,
        cluster: &Cluster<E>,
        here: impl Future<Output = Vec<Finding>>,
        request: &Request,
    ) -> Result<Vec<Finding>, ApiError> {
        let read = |answer| match answer {
            Answer::Findings(findings) => Some(findings),
            _ => None,
        };
        let here = async { Ok(here.await) };
        let (hosts, silent) = self.ask_all(cluster, here, request, CHECK, read).await?;
        let found = hosts.into_iter().flat_map(|(host, findings)| {
            findings.into_iter().map(move |finding| finding.on(&host))
        });
        let unchecked = silent.into_iter().map(|SilentHost { host, reason }| {
            let remedy = "start its agent, or run `muster upgrade` if it has an older version";
            Finding::warning("agent", format!("not checked: {reason}"), remedy).on(&host)
        });
        Ok(found.chain(unchecked).collect())
    }

    /// Checks this host.
    pub(super) async fn check_here(&self, cluster: &Cluster<E>) -> Vec<Finding> {
        let subject = Subject {
            data_dir: self.config.data_dir.clone(),
            docker: self.config.docker.clone(),
            listen: self.config.listen,
            pool: cluster.settings.pool,
            overlay: cluster.settings.overlay,
            agent: Standing::Member,
        };
        let (mut findings, resolver) =
            tokio::join!(doctor::examine(&subject), self.look_at_resolver(cluster));
        findings.extend(doctor::judge_resolver(None, &resolver));
        findings.extend(cluster.failures.all().into_iter().map(undelivered));
        findings
    }
}

fn unprotected(overdue: &Overdue) -> Finding {
    let remedy = match overdue.hosts.first() {
        Some(host) => format!("check the free disk space and the agent's log on `{host}`"),
        None => "add a host on which its services can run, or remove `x-standby`".to_owned(),
    };
    Finding::problem("standby", describe(overdue), remedy)
}

fn undelivered((name, reason): (StoredName, String)) -> Finding {
    let command = name.kind.command();
    let remedy =
        format!("check the receiver, or replace the settings with `{command} add {}`", name.name);
    Finding::problem("delivery", format!("cannot send to {name}: {reason}"), remedy)
}
