//! Steps 2 to 4: images, the copy while the source runs, and the last pass after it has stopped. They keep no progress
//! of their own: builds, pushes and copies skip what is already there.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use serde_json::{Value, json};

use crate::cutover::{Cutover, Summary};
use crate::error::{Error, Problem, Result};
use crate::frontend::{Event, Frontend};
use crate::journal::{Apply, Journal, Phase, now};
use crate::plan::{Plan, Request, Work, file_name};
use crate::program::text;
use crate::shell::Script;
use crate::source::Inventory;
use crate::source::settings::Settings;
use crate::target::checks::{self, Access};
use crate::target::helpers::{Helpers, once_settled};
use crate::target::objects::{self, CLAIM, CLAIMS_FOLDER, OWNER_ANNOTATION, name, of_kind};
use crate::transfer::{Pass, Transfer, Tree};
use muster_kubernetes::{APPLIED_ANNOTATION, Disk, RealDisk};

/// Maximum number of passes before the stop. Each sends what changed during the one before.
const LIVE_PASSES_MAX: usize = 3;
/// After a pass with fewer bytes, another one would not shorten the downtime.
const SMALL_PASS_BYTES: u64 = 128 << 20;
/// Maximum number of volumes that are copied at the same time.
const TRANSFERS_MAX: usize = 3;

/// Carries out a plan.
///
/// # Errors
///
/// If a step fails. The source then runs again, unless the error says otherwise.
pub async fn migrate(
    request: &Request<'_>,
    plan: Plan,
    journal: &mut Journal,
    frontend: &dyn Frontend,
) -> Result<Summary> {
    journal.create()?;
    let mut steps = Steps { request, work: plan.work, journal, frontend };
    let result = steps.run(plan.creates_namespace, !plan.stops.is_empty()).await;
    let Request { source, timeout, .. } = *request;
    let cutover = Cutover { record: steps.work.record, journal, source, frontend, timeout };
    match result {
        Ok(()) => cutover.go_live().await,
        Err(error) => Err(cutover.fail(error).await),
    }
}

struct Steps<'a> {
    request: &'a Request<'a>,
    work: Work,
    journal: &'a Journal,
    frontend: &'a dyn Frontend,
}

impl Steps<'_> {
    async fn run(&mut self, creates_namespace: bool, is_running: bool) -> Result<()> {
        self.export(&RealDisk)?;
        self.journal.save(&self.work.record)?;

        self.frontend.show(Event::Step(2, "preparing the images"));
        if creates_namespace {
            let metadata = json!({"name": self.request.target.namespace});
            let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata});
            self.request.target.submit(&["create"], &[namespace]).await?;
        }
        self.helpers().remove().await?;
        if !self.work.is_admitted {
            once_settled(async || self.work.admit().await).await?;
        }
        self.publish_images().await?;

        self.frontend.show(Event::Step(3, "copying the data"));
        let mut transfers = self.mount_claims().await?;
        for _ in 0..LIVE_PASSES_MAX {
            if !is_running || self.pass(&mut transfers, Pass::Live).await? < SMALL_PASS_BYTES {
                break;
            }
        }
        // The copy may have taken hours.
        Error::check(self.request.conflicts(&self.work).await?)?;
        self.claims().await?;
        self.export_settings().await?;
        self.unchanged_source().await?;

        self.frontend.show(Event::Step(4, "stopping the source and copying the rest"));
        self.stop_source(is_running).await?;
        self.export_settings().await?;
        self.pass(&mut transfers, Pass::Last).await?;
        // A disk can only be attached to one node, and quotas may have no room for more pods.
        self.frontend.show(Event::Status("releasing the claims"));
        self.helpers().remove().await?;
        let Inventory { running, last_start, .. } = self.unchanged_source().await?;
        if !running.is_empty() || last_start > self.work.record.last_start {
            return Err(Problem::SourceChanged.into());
        }
        Ok(())
    }

    fn helpers(&self) -> Helpers<'_> {
        Helpers {
            kubectl: &self.request.target,
            instance: &self.work.record.instance,
            timeout: self.request.timeout,
        }
    }

    /// Writes the export. A folder of settings can have grown into one that needs a claim.
    fn export(&self, disk: &dyn Disk) -> Result<()> {
        let (new, old) = (self.frontend.export(disk)?, &self.request.migration);
        if new.data == old.data && new.images == old.images {
            Ok(())
        } else {
            Err(Problem::MountsChanged.into())
        }
    }

    async fn publish_images(&self) -> Result<()> {
        let Request { source, target, migration, pull_secret, .. } = self.request;
        let instance = &self.work.record.instance;
        for image in &migration.images {
            self.frontend.show(Event::Status(&format!("building and pushing `{}`", image.remote)));
            source.publish(image).await?;
            self.frontend.show(Event::Message(&format!("pushed `{}`", image.remote)));
        }
        if let Some(secret) = pull_secret {
            // A client-side apply would copy the logins into an annotation.
            target
                .submit(
                    &["apply", "--server-side", "--force-conflicts"],
                    &[secret.object(instance)],
                )
                .await?;
            self.frontend.show(Event::Message(&format!("created Secret `{}`", secret.name)));
        }
        // This check only serves to avoid downtime.
        if self.work.record.phase == Phase::Preparing {
            for (image, pod) in objects::pullers(&self.work.objects, instance) {
                self.frontend.show(Event::Status(&format!("pulling `{image}` in the cluster")));
                self.helpers().pull(image, pod).await?;
            }
        }
        Ok(())
    }

    fn claim_names(&self) -> BTreeSet<&str> {
        self.work.located.copies.iter().map(|(_, copy, _)| copy.claim.as_str()).collect()
    }

    /// Returns the UID of each existing claim that gets data, and fails if one must not be written.
    async fn claims(&self) -> Result<BTreeMap<String, (String, Access)>> {
        let (target, names) = (&self.request.target, self.claim_names());
        let present = target.get("pvc,pod", "").await?;
        let claims = of_kind(&present, CLAIM).filter(|claim| names.contains(name(claim)));
        claims
            .map(|claim| {
                let access =
                    checks::claim(claim, &present, &self.work.record.id, &target.command_line())?;
                Ok((name(claim).to_owned(), (text(&claim["metadata"]["uid"]).to_owned(), access)))
            })
            .collect()
    }

    async fn mount_claims(&mut self) -> Result<Vec<Transfer>> {
        let (Work { record, objects, exported_claims, .. }, target) =
            (&self.work, &self.request.target);
        let (names, existing) = (self.claim_names(), self.claims().await?);
        self.frontend.show(Event::Status("creating and mounting the claims"));
        let new = of_kind(objects, CLAIM)
            .filter(|one| names.contains(name(one)) && !existing.contains_key(name(one)));
        target.submit(&["create"], &new.cloned().collect::<Vec<Value>>()).await?;
        let shells = self.helpers().mount(objects, &names).await?;
        let claims = self.claims().await?;
        let tree = |claim: &str, folder: &str, file| {
            Tree::new(
                shells[claim].clone(),
                format!("claim `{claim}`"),
                format!("{CLAIMS_FOLDER}/{claim}/{folder}"),
                file,
            )
        };
        // Even a new claim can be bound to an old volume.
        for (claim, _) in claims.iter().filter(|(_, (_, access))| *access == Access::IfEmpty) {
            if tree(claim, "", None).has_files().await? {
                return Err(Problem::ClaimHasData { claim: claim.clone() }.into());
            }
            target
                .annotate(
                    &[claim],
                    &[
                        &format!("{OWNER_ANNOTATION}={}", record.id),
                        &format!("{APPLIED_ANNOTATION}-"),
                    ],
                )
                .await?;
        }
        let exported: Vec<&str> =
            names.into_iter().filter(|claim| exported_claims.contains(*claim)).collect();
        if !exported.is_empty() {
            // `apply.sh` refuses claims without this label.
            let label = target.program(&["label", "--overwrite", "pvc"]).args(&exported);
            label
                .args([format!("app.kubernetes.io/instance={}", record.instance)])
                .call("mark the claims")
                .await?;
        }
        if record.apply == Apply::Helm && !exported.is_empty() {
            // Helm only takes over objects with these marks.
            let release = format!("meta.helm.sh/release-name={}", record.instance);
            target
                .annotate(
                    &exported,
                    &[&release, &format!("meta.helm.sh/release-namespace={}", target.namespace)],
                )
                .await?;
            let label = target.program(&["label", "--overwrite", "pvc"]).args(exported);
            label.args(["app.kubernetes.io/managed-by=Helm"]).call("mark the claims").await?;
        }
        self.work.record.claims = claims.into_iter().map(|(name, (uid, _))| (name, uid)).collect();
        let mut transfers = Vec::new();
        for ((name, copy, _), source) in
            self.work.located.copies.iter().zip(self.work.copies.drain(..))
        {
            let folder = if file_name(copy).is_some() { "" } else { &copy.sub_path };
            if !folder.is_empty() {
                let mut script = Script::within(&format!("{CLAIMS_FOLDER}/{}", copy.claim));
                script.line("mkdir -p -- {}", &[folder.as_bytes()]);
                script
                    .call(&*shells[&copy.claim], &format!("write to claim `{}`", copy.claim))
                    .await?;
            }
            transfers.push(Transfer::new(
                name.clone(),
                source,
                tree(&copy.claim, folder, file_name(copy)),
            ));
        }
        Ok(transfers)
    }

    /// Returns the number of bytes that were sent.
    async fn pass(&self, transfers: &mut [Transfer], pass: Pass) -> Result<u64> {
        let show = |event: Event<'_>| self.frontend.show(event);
        let passes = stream::iter(transfers).map(|transfer| transfer.pass(pass, &show));
        let sent: Vec<u64> = passes.buffer_unordered(TRANSFERS_MAX).try_collect().await?;
        Ok(sent.iter().sum())
    }

    /// Returns the state of the source, if its data is still where the plan found it.
    async fn unchanged_source(&self) -> Result<Inventory> {
        let inventory = self.request.source.inventory().await?;
        let (new, old) = (self.request.locate(&self.work.objects, &inventory), &self.work.located);
        Error::check(new.problems)?;
        let is_same = new.copies == old.copies
            && new.settings == old.settings
            && new.unclaimed == old.unclaimed;
        if is_same { Ok(inventory) } else { Err(Problem::SourceChanged.into()) }
    }

    async fn stop_source(&mut self, is_running: bool) -> Result<()> {
        let (source, record) = (self.request.source, &mut self.work.record);
        record.snapshot = source.snapshot(&record.snapshot).await?;
        if is_running || record.phase == Phase::Preparing {
            record.stopped_at = now();
        }
        record.phase = Phase::Stopping;
        self.journal.save(record)?;
        self.frontend.show(Event::Status("stopping the source"));
        source.stop().await?;
        self.frontend.show(Event::Message("stopped the source"));
        let Inventory { running, last_start, .. } = self.unchanged_source().await?;
        if !running.is_empty() {
            return Err(Problem::SourceChanged.into());
        }
        self.work.record.last_start = last_start;
        // Redis, for example, only saves its data when it stops.
        Error::check(self.work.left_behind().await?)
    }

    /// Writes the export again, with the last content of mounted files.
    async fn export_settings(&self) -> Result<()> {
        let mut disk = Settings::default();
        for (path, tree) in self.work.located.settings.keys().zip(&self.work.settings) {
            let failed = |error| Error::failed(format!("read `{}`", path.display()), error);
            disk.replace(path, &tree.archive().await?).map_err(failed)?;
        }
        self.export(&disk)
    }
}
