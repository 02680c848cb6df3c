//! Step 5, which starts the target, and the rollback. Both only need the journal and the export, and never copy data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use serde::Serialize;
use serde_json::Value;

use crate::error::{Error, Problem, Result};
use crate::frontend::{Event, Frontend};
use crate::journal::{Apply, Journal, Phase, Record, now};
use crate::program::{Program, text};
use crate::shell::within;
use crate::source::Source;
use crate::target::helpers::Helpers;
use crate::target::kubectl::POLL_INTERVAL;
use crate::target::objects::{label, name, of_kind, selector};
use crate::target::readiness::{Readiness, addresses, blocking_container};
use muster_kubernetes::{APPLIED_ANNOTATION, COPIED_ANNOTATION, SECRET_VALUES};

/// Time for which the project must stay ready. Without a health check, a pod is ready just before it crashes.
const WATCH_TIME: Duration = Duration::from_secs(5);
/// After a longer interruption, people may rely on the target, so only the user decides on a rollback.
const UNATTENDED_MAX: Duration = Duration::from_secs(15 * 60);
/// Maximum time until the target's pods have terminated.
const STOP_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The result of a migration.
#[derive(Debug, Clone, Serialize)]
pub struct Summary {
    /// The time from the stop of the source until the target was seen ready.
    pub downtime_ms: u64,
    /// The addresses of each service. Those with `.svc` are inside the cluster.
    pub addresses: BTreeMap<String, BTreeSet<String>>,
}

/// A migration whose progress is on disk.
pub struct Cutover<'a> {
    /// The progress.
    pub record: Record,
    /// The folder with the export.
    pub journal: &'a Journal,
    /// The place where the project ran.
    pub source: &'a dyn Source,
    /// The receiver of messages.
    pub frontend: &'a dyn Frontend,
    /// Maximum time until the project is ready.
    pub timeout: Duration,
}

impl Cutover<'_> {
    pub(crate) async fn go_live(mut self) -> Result<Summary> {
        self.record.applied_at = now();
        self.record.may_be_live = self.record.is_exposed;
        self.finish(true).await
    }

    /// Continues a migration that was interrupted in its last step.
    ///
    /// # Errors
    ///
    /// If the source has run since the copy, or the target does not become ready.
    pub async fn resume(mut self) -> Result<Summary> {
        let inventory = self.source.inventory().await?;
        if !inventory.running.is_empty() || inventory.last_start > self.record.last_start {
            return Err(Problem::SourceRestarted.into());
        }
        self.record.may_be_live = true;
        let age = Duration::from_millis(now().abs_diff(self.record.applied_at));
        self.finish(age < UNATTENDED_MAX).await
    }

    async fn finish(mut self, may_roll_back: bool) -> Result<Summary> {
        match self.start_target().await {
            Ok(objects) => {
                self.enter(Phase::Done)?;
                Ok(self.summary(&objects))
            }
            Err(error) if may_roll_back => Err(self.fail(error).await),
            Err(mut error) => {
                error.problems.push(Problem::SourceStopped);
                Err(error)
            }
        }
    }

    /// Returns the result of a finished migration. Changes nothing.
    ///
    /// # Errors
    ///
    /// If the target is not ready now.
    pub async fn report(&self) -> Result<Summary> {
        let objects = self.objects().await?;
        // Services may have been removed since.
        let mut expected = self.record.workloads.clone();
        if of_kind(&objects, "Pod").next().is_some() {
            expected.retain(|service| objects.iter().any(|one| label(one, "name") == service));
        }
        let readiness = Readiness::of(&expected, &objects);
        if !readiness.pending.is_empty() {
            return Err(Problem::Gone { workloads: readiness.describe() }.into());
        }
        Ok(self.summary(&objects))
    }

    fn summary(&self, objects: &[Value]) -> Summary {
        Summary {
            downtime_ms: self.record.ready_at.saturating_sub(self.record.stopped_at),
            addresses: addresses(objects),
        }
    }

    fn enter(&mut self, phase: Phase) -> Result<()> {
        self.journal.save(&Record { phase, ..self.record.clone() })?;
        self.record.phase = phase;
        Ok(())
    }

    /// Returns the kinds of the project's workloads and routes, plus `others`.
    fn kinds_with(&self, others: &[&str]) -> String {
        let all: BTreeSet<&str> =
            self.record.kinds.iter().map(String::as_str).chain(others.iter().copied()).collect();
        Vec::from_iter(all).join(",")
    }

    async fn objects(&self) -> Result<Vec<Value>> {
        self.record
            .target
            .get(&self.kinds_with(&["pod", "service"]), &selector(&self.record.instance))
            .await
    }

    /// Returns the claims that still have the copy.
    async fn filled_claims(&self) -> Result<Vec<&str>> {
        let present = self.record.target.get("pvc", "").await?;
        let exists = |uid: &str| present.iter().any(|claim| claim["metadata"]["uid"] == uid);
        Ok(self
            .record
            .claims
            .iter()
            .filter(|(_, uid)| exists(uid))
            .map(|(name, _)| name.as_str())
            .collect())
    }

    async fn start_target(&mut self) -> Result<Vec<Value>> {
        self.enter(Phase::Applying)?;
        self.frontend.show(Event::Step(5, "starting the project on Kubernetes"));
        let filled = self.filled_claims().await?;
        if let Some(claim) =
            self.record.claims.keys().find(|claim| !filled.contains(&claim.as_str()))
        {
            return Err(Problem::ClaimLost { claim: claim.clone() }.into());
        }
        self.record.target.annotate(&filled, &[&format!("{COPIED_ANNOTATION}=true")]).await?;
        self.frontend.show(Event::Status("applying the objects"));
        self.apply().await?;
        self.frontend.show(Event::Message("applied the objects"));
        self.await_readiness().await
    }

    async fn apply(&self) -> Result<()> {
        let Record { target, instance, apply, .. } = &self.record;
        let path = |file: &str| self.journal.folder.join(file).display().to_string();
        let script = Program::new("sh").args([path("apply.sh")]);
        let program = match apply {
            Apply::Manifests => script.args(target.options()),
            Apply::Kustomize(folder) => script.args([folder]).args(target.options()),
            Apply::Helm => {
                // A killed Helm leaves a revision that blocks all later ones.
                let pending = format!(
                    "owner=helm,name={instance},status in (pending-install,pending-upgrade)"
                );
                target.delete("secret", &pending).await?;
                let has_secrets = self.journal.folder.join(SECRET_VALUES).exists();
                Program::new("helm")
                    .args(["upgrade", "--install", instance, &path("")])
                    .args(["--kube-context", &target.context, "--namespace", &target.namespace])
                    .args(has_secrets.then(|| format!("--values={}", path(SECRET_VALUES))))
            }
        };
        program.waiting(self.timeout).call("apply the export").await.map(drop)
    }

    async fn await_readiness(&mut self) -> Result<Vec<Value>> {
        let start = Instant::now();
        // The time since which the project is ready, and its restarts until then.
        let mut ready: Option<(Instant, u64)> = None;
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let is_late = start.elapsed() > self.timeout;
            let objects = match self.objects().await {
                Err(_) if !is_late => continue,
                objects => objects?,
            };
            let state = Readiness::of(&self.record.workloads, &objects);
            let has_restarted = ready.is_some_and(|(_, n_restarts)| n_restarts != state.n_restarts);
            if !state.pending.is_empty() || has_restarted {
                let workloads = if state.pending.is_empty() {
                    "a restarting container".to_owned()
                } else {
                    state.describe()
                };
                if is_late || state.has_failed {
                    let excerpt = self.diagnose(&state, &objects).await;
                    return Err(Error { problems: vec![Problem::NotReady { workloads }], excerpt });
                }
                self.frontend.show(Event::Status(&format!("waiting for {workloads}")));
                ready = None;
            } else if let Some((since, _)) = ready {
                if since.elapsed() >= WATCH_TIME {
                    return Ok(objects);
                }
            } else {
                (ready, self.record.ready_at) = (Some((Instant::now(), state.n_restarts)), now());
                self.frontend.show(Event::Status(&format!(
                    "all pods are ready; watching them for {} s",
                    WATCH_TIME.as_secs()
                )));
            }
        }
    }

    /// Returns the warnings and last output of workloads that are not ready, because a rollback deletes their pods.
    async fn diagnose(&self, state: &Readiness, objects: &[Value]) -> Option<String> {
        let (target, mut lines) = (&self.record.target, Vec::new());
        for service in state.pending.keys() {
            let pods: Vec<_> =
                of_kind(objects, "Pod").filter(|pod| label(pod, "name") == service).collect();
            let is_relevant = |one: &str| {
                pods.iter().any(|pod| name(pod) == one)
                    || pods.is_empty() && one.starts_with(service)
            };
            lines.extend(target.warnings(is_relevant).await);
            if let Some((pod, container)) =
                pods.iter().find_map(|pod| Some((name(pod), blocking_container(pod)?)))
            {
                let logs = target.program(&[
                    "logs",
                    pod,
                    "--container",
                    text(&container["name"]),
                    "--tail=15",
                ]);
                let output = logs.call("read logs").await.unwrap_or_default();
                lines.extend(output.lines().map(|line| format!("{service} | {line}")));
            }
        }
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    /// Rolls back after an error, and returns it with any problems of the rollback.
    pub(crate) async fn fail(mut self, mut error: Error) -> Error {
        if let Err(further) = self.undo().await {
            error.problems.extend(further.problems);
        }
        error
    }

    /// Stops the target, and then starts the source. The claims keep their data.
    ///
    /// # Errors
    ///
    /// If the target cannot be stopped, or the source cannot be started.
    pub async fn roll_back(mut self) -> Result<()> {
        if self.record.phase != Phase::Preparing {
            // Without a source to return to, the target is the only one that can run.
            let inventory = self.source.inventory().await?;
            if matches!(self.record.phase, Phase::Applying | Phase::Done) {
                let silent = inventory
                    .problems
                    .into_iter()
                    .filter(|one| matches!(one, Problem::SilentHost { .. }));
                Error::check(silent.collect())?;
                let present =
                    inventory.volumes.iter().map(|place| place.storage.to_string()).collect();
                let lost = self.record.source_volumes.difference(&present);
                Error::check(
                    lost.map(|name| Problem::SourceVolumeLost { name: name.clone() }).collect(),
                )?;
            }
            if !inventory.exists
                || inventory.last_start.is_empty() && !self.record.last_start.is_empty()
            {
                return Err(Problem::SourceRemoved.into());
            }
        }
        self.record.may_be_live |= matches!(self.record.phase, Phase::Applying | Phase::Done);
        self.undo().await
    }

    async fn undo(&mut self) -> Result<()> {
        if let Err(mut error) = self.restore_source().await {
            error
                .problems
                .extend((self.record.phase != Phase::Preparing).then_some(Problem::SourceStopped));
            return Err(error);
        }
        let Record { target, instance, .. } = &self.record;
        // Idle helpers do no harm, and the next attempt removes them.
        let _ = Helpers { kubectl: target, instance, timeout: self.timeout }.remove().await;
        Ok(())
    }

    async fn restore_source(&mut self) -> Result<()> {
        match self.record.phase {
            Phase::Preparing => {
                self.frontend.show(Event::Message("the source was not changed"));
                return Ok(());
            }
            Phase::Stopping => {}
            Phase::Applying | Phase::Done | Phase::RollingBack => {
                self.enter(Phase::RollingBack)?;
                within(STOP_TIMEOUT, "stop the target", self.stop_target()).await?;
            }
        }
        self.frontend.show(Event::Status("starting the source again"));
        self.source.start(&self.record.snapshot).await?;
        self.frontend.show(Event::Message("started the source again"));
        (self.record.phase, self.record.snapshot) = (Phase::Preparing, Value::Null);
        self.journal.save(&self.record)
    }

    async fn stop_target(&self) -> Result<()> {
        let Record { target, instance, may_be_live, .. } = &self.record;
        self.frontend.show(Event::Status("stopping the target"));
        let kinds = self.kinds_with(&["deployment", "statefulset", "daemonset", "job", "cronjob"]);
        target.delete(&kinds, &selector(instance)).await?;
        let is_active = |one: &Value| {
            !matches!(text(&one["status"]["phase"]), "Succeeded" | "Failed")
                || one["metadata"]["ownerReferences"].is_array()
        };
        while target.get("replicaset,pod", &selector(instance)).await?.iter().any(is_active) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        self.frontend.show(Event::Message("stopped the target; its claims are kept"));
        if !may_be_live {
            target
                .annotate(
                    &self.filled_claims().await?,
                    &[&format!("{COPIED_ANNOTATION}-"), &format!("{APPLIED_ANNOTATION}-")],
                )
                .await?;
        } else if !self.record.claims.is_empty() {
            self.frontend.show(Event::Message(
                "clients may have reached the target; their writes are only in the claims",
            ));
        }
        Ok(())
    }
}
