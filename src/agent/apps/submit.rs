//! Accepts a new revision: previews and checks it, sets it at the app's coordinator with a compare-and-set, and copies
//! it to other disks before reporting success.

mod addresses;
mod concurrency;
mod fan_out;
mod forward;
mod images;
mod port_availability;
pub(crate) mod ports;
mod proxies;
pub(crate) mod rehearsal;
mod replicate;
mod resolve;
mod restored;
mod runs;
mod serve;
mod sites;
pub(crate) mod sources;
mod static_addresses;
mod templates;

pub(crate) use self::images::not_in_registry;
pub(crate) use self::runs::check_extras;

use tracing::Instrument;

use crate::access::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::{Agent, with_short_timeout};
use crate::volumes::locate::{LocatedData, PathOrigin};
use crate::volumes::{snapshots, standby};
use muster_api::{
    ApiError, PlanPreview, PlanQuery, Principal, Refusal, SubmitRequest, Submitted, forbidden,
};
use muster_logic::Delta;
use muster_logic::core::{Core, Event};

use muster_logic::revisions::next::{SubmitOptions, check_restored, next_revision};
use muster_model::{
    CommandKind, Intent, ProjectRole, RESTORE_COMMAND, Revision, RevisionId, SealedRevision,
    WallSeconds, limits,
};
use muster_monitoring::spans;
use muster_projects::exposure;
use muster_projects::sharing::shared_apps;
use muster_swarm::Actor;
use muster_updates::databases;
use muster_views as views;
use muster_views::preview::{self, unseal};
use muster_views::revision_error;

/// Maximum length of the command of a submit in bytes. The history and the audit log keep it.
const COMMAND_MAX: usize = 64 * 1024;

/// Result of validating a revision.
enum Validation {
    /// The revision reaches outside a member's project: the first violation, and the others.
    Forbidden(Refusal, Vec<Refusal>),
    /// The revision with the location of its data, and any reasons why it cannot run.
    Checked(Box<LocatedData>, Vec<Refusal>),
}

impl Agent {
    /// Sends a user's submit to the app's coordinator, unless it is rejected.
    pub(crate) async fn handle_submit(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        mut request: SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        request.by = principal.name();
        request.asked = Some(cluster.host.clone());
        if request.command.len() > COMMAND_MAX {
            return Err(ApiError::user(format!("`command` is longer than {COMMAND_MAX} bytes")));
        }
        if CommandKind::of(&request.command).is_restore() {
            return Err(ApiError::user(format!(
                "`command` must not begin with `{RESTORE_COMMAND}`"
            )));
        }
        sources::accept(&mut request, principal.member())?;
        if principal.member().is_some() {
            if request.snapshot.is_some() {
                return Err(forbidden("only operators can use `--snapshot` and `--with-data`"));
            }
            if CommandKind::of(&request.command).is_about_volumes() {
                return Err(forbidden("only operators can move or protect volumes"));
            }
            principal.me(self).await?.require_submit(&request.revision)?;
            // What a member may keep depends on the revision that is replaced, so it must not change in between.
            let current = self.current_id(cluster, &request.revision).await?;
            if current.is_none() && request.revision.intent != Intent::Run {
                // A coordinator with an older version would suggest the names of other apps.
                return Err(ApiError::unknown_app(&request.revision.app));
            }
            request.expected = request.expected.or(current);
        }
        if CommandKind::of(&request.command) == CommandKind::Serve {
            serve::check_permitted(principal)?;
            let revision = request.revision.clone();
            cluster
                .core
                .query(move |core| serve::check_supported(&core.view(), &revision))
                .await??;
        }
        // Other hosts fetch images from here that were just built or loaded.
        cluster.observer.refresh().await;
        let (from, folder) = (request.expected.clone(), request.folder.take());
        let validation = self.validate(cluster, principal, request.revision, from, folder).await?;
        let (found, refusals) = match validation {
            Validation::Forbidden(first, _) => {
                return Err(forbidden(first.message).hint_if(first.hint));
            }
            Validation::Checked(found, refusals) => (found, refusals),
        };
        if let Some(Refusal { message, hint, .. }) = refusals.into_iter().next() {
            return Err(ApiError::user(message).hint_if(hint));
        }
        (request.revision, request.located) = (found.0.revision, true);
        let is_from_file = request.revision.origin.host.as_str().is_empty();
        if is_from_file {
            let mut revision = unseal(&request.revision)?;
            revision.origin.host = cluster.host.clone();
            request.revision = revision.into();
        }
        if let Some(revision) = self.with_platforms(cluster, &request.revision).await? {
            request.revision = revision.into();
        }
        let app = &request.revision.app;
        if principal.member().is_some() {
            cluster.record_sharing(app).await?;
        }
        let submitted = self.submit_persistently(cluster, principal, &request).await?;
        if is_from_file && principal.member().is_none() && request.revision.intent == Intent::Run {
            cluster.end_sharing(app).await;
        }
        Ok(submitted)
    }

    /// Returns the effects of a submit, and why it would be rejected.
    pub(crate) async fn handle_plan(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        revision: SealedRevision,
        query: PlanQuery,
    ) -> Result<PlanPreview, ApiError> {
        let app = revision.app.clone();
        principal.me(self).await?.require(&app, ProjectRole::Viewer)?;
        let from = self.current_id(cluster, &revision).await?;
        let is_from_folder = query.folder.is_some();
        // An image or a network may just have been created, or a device connected.
        with_short_timeout(cluster.observer.observe_host()).await;
        let validation =
            self.validate(cluster, principal, revision, from.clone(), query.folder).await?;
        let (found, refusals) = match validation {
            Validation::Forbidden(first, others) => {
                let refusals = [first].into_iter().chain(others).collect();
                return Ok(PlanPreview { app, from, changes: vec![], refusals, notes: vec![] });
            }
            Validation::Checked(found, refusals) => (found, refusals),
        };
        let known = self.with_platforms(cluster, &found.0.revision).await?;
        let revision = known.map_or_else(|| unseal(&found.0.revision), Ok)?;
        let wall = cluster.core.now().wall;
        let is_member = principal.member().is_some();
        let shown = move |core: &Core| {
            let preview = preview::plan_changes(core, revision, query.retry, wall)?;
            let mut preview = found.explain(preview);
            preview.notes.extend(standby::advice(&core.view(), &found.0.revision, wall));
            preview.notes.extend(views::failback::advice(&core.view(), &found.0.revision, wall));
            preview.notes.extend(resolve::advice(&core.view(), &found.0.revision));
            preview.notes.extend(views::ingress::advice(&core.view(), &found.0.revision));
            if refusals.is_empty() {
                let (view, revision) = (core.view(), &found.0.revision);
                preview.notes.extend(views::data_loss::advice(&view, revision));
                preview.notes.extend(views::data_loss::reduced_protection(&view, revision));
            }
            if is_from_folder && !preview.changes.is_empty() {
                preview.notes.extend(views::sources::advice(core.state(), &app));
            }
            if shared_apps(core.state()).contains(&app) {
                preview.notes.extend(exposure::advice(core.state(), &found.0.revision));
            }
            if is_member {
                preview
                    .notes
                    .extend(muster_projects::removal_advice(core.state(), &found.0.revision));
            } else {
                preview.notes.extend(views::protection::advice(&core.view(), &found.0.revision));
                preview.notes.extend(serve::advice(&core.view(), &found.0.revision));
            }
            Ok(PlanPreview { refusals, ..preview })
        };
        cluster.core.on_snapshot(shown).await?
    }

    /// Completes and checks a revision that would replace `from`. Plans and submits share this, so they cannot
    /// disagree.
    async fn validate(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        revision: SealedRevision,
        from: Option<RevisionId>,
        folder: Option<String>,
    ) -> Result<Validation, ApiError> {
        if revision.intent == Intent::Run {
            let app = revision.app.clone();
            let check = move |core: &Core| {
                core.state()
                    .winner(&app)
                    .map_or(Ok(()), |it| check_restored(it).map_err(revision_error))
            };
            cluster.core.query(check).await??;
        }
        let revision = cluster.with_digests(revision).await?;
        let (revision, missing) = cluster.with_stored(revision).await?;
        let (revision, unset) = cluster.with_variables(principal, revision, from.clone()).await?;
        let (revision, unusable, tags) = self.resolve(cluster, principal, revision).await?;
        // A refusal must not tell a viewer how long the secrets are.
        check_size(cluster, &principal.me(self).await?.redact(revision.clone())).await?;
        let refusals = self.project_violations(cluster, principal, &revision, from).await?;
        if let Some((first, others)) = refusals.split_first() {
            // The remaining checks would leak details of host files and other projects to a member.
            return Ok(Validation::Forbidden(first.clone(), others.to_vec()));
        }
        // Up to here, nothing has contacted a registry or another host, or read a file.
        let revision = self.pin_from_registry(cluster, revision, tags).await?;
        let origin = PathOrigin::new(&cluster.host, principal, &revision, folder);
        // Both checks query other hosts. In parallel, a hanging host costs its timeout only once.
        let (data, refusals) = tokio::try_join!(
            self.find_data(cluster, &revision, origin),
            self.refusals(cluster, &revision),
        )?;
        let refusals = [missing, unset, unusable, refusals]
            .into_iter()
            .flatten()
            .chain(data.refusals())
            .collect();
        Ok(Validation::Checked(Box::new(data), refusals))
    }

    /// Returns the id of the revision that `requested` would replace.
    async fn current_id(
        &self,
        cluster: &Cluster,
        requested: &Revision,
    ) -> Result<Option<RevisionId>, ApiError> {
        let app = requested.app.clone();
        cluster.core.query(move |core| Some(core.state().winner(&app)?.id().clone())).await
    }

    /// Returns a refusal for each setting that reaches outside a member's project.
    async fn project_violations(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        sealed: &SealedRevision,
        from: Option<RevisionId>,
    ) -> Result<Vec<Refusal>, ApiError> {
        if principal.member().is_none() {
            return Ok(Vec::new());
        }
        // Fails for settings of a newer version, which this one cannot check.
        let requested = unseal(sealed)?;
        let refused =
            move |core: &Core| muster_projects::violations(core.state(), &requested, from.as_ref());
        cluster.core.on_snapshot(refused).await
    }

    /// Accepts, at the coordinator, a submit that another host forwarded. Locates the data first if that host did not.
    pub(crate) async fn submit_forwarded(
        &self,
        cluster: &Cluster,
        by: &Actor,
        mut request: SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        // The other host may have a version without limits.
        check_size(cluster, &request.revision).await?;
        if !request.located {
            // An older version always means the files on the host that it names.
            let host = request.revision.origin.host.clone();
            let origin = PathOrigin::Host { host, folder: Some("/".to_owned()) };
            let found = self.find_data(cluster, &request.revision, origin).await?;
            request.revision = found.into_revision()?;
        }
        self.submit_local(cluster, by, request).await
    }

    /// Processes a submit at the coordinator, and records it in the audit log.
    pub(crate) async fn submit_local(
        &self,
        cluster: &Cluster,
        by: &Actor,
        request: SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        let app = request.revision.app.clone();
        let operation = format!("{} {app}", request.command);
        let old = cluster
            .core
            .query(move |core| core.state().winner(&app).map(|winner| winner.id().clone()));
        let old = old.await?;
        let submitted = self.commit_revision(cluster, request).await;
        let new = submitted.as_ref().map(|submitted| submitted.revision.to_string());
        let old = old.map(|id| id.to_string()).unwrap_or_default();
        let changed = AuditChange { operation, old, new: new.unwrap_or_default() };
        self.audit_change(by, changed, &submitted).await;
        submitted
    }

    /// Applies the revision with a compare-and-set, then copies it to other disks.
    async fn commit_revision(
        &self,
        cluster: &Cluster,
        mut request: SubmitRequest,
    ) -> Result<Submitted, ApiError> {
        cluster.detect_proxies(&request.revision).await?;
        let app = request.revision.app.clone();
        let wall = cluster.core.now().wall;
        let next = move |core: &Core| {
            let (state, app) = (core.state(), request.revision.app.clone());
            let next = build_revision(core, &request, wall)?;
            let changed = next.is_some();
            let revision = next.clone().map_or_else(|| views::revision(state, &app), Ok)?;
            let restored = || sources::restored(state, &app, &request.command);
            let source = request.source.take().map(|source| *source).or_else(restored);
            let source = source.filter(|source| changed || !source.files.is_empty());
            Ok((next.map(|next| Event::Submitted(Box::new(next))), (revision, changed, source)))
        };
        let ((revision, changed, source), _) = cluster.changes.apply_with(next).await?;
        let records = sources::store(cluster, revision.clone(), source).await?;
        let delta = Delta { records, revisions: vec![revision.clone()] };
        let span = spans::rollout(&app, revision.id());
        span.in_scope(|| tracing::info!(changed, "accepted the revision as coordinator"));
        let (stored, alive) = cluster.replicate(delta).instrument(span).await?;
        let (id, sequence) = (revision.id().clone(), revision.sequence);
        Ok(Submitted { revision: id, sequence, changed, stored, alive })
    }

    /// Returns why a revision cannot run: limits of the project, unavailable ports or images, or hosts with an older
    /// version.
    pub(crate) async fn refusals(
        &self,
        cluster: &Cluster,
        revision: &Revision,
    ) -> Result<Vec<Refusal>, ApiError> {
        if revision.intent != Intent::Run {
            return Ok(Vec::new());
        }
        let requested = revision.clone();
        let (limits, ports, fixed, images) = tokio::try_join!(
            self.exceeded_limits(cluster, revision),
            cluster.port_refusals(revision),
            cluster.core.on_snapshot(move |core| {
                let old = templates::check(&core.view(), &requested)
                    .or_else(|| concurrency::check(&core.view(), &requested))
                    .or_else(|| views::sync::refusal(&core.view(), &requested));
                let lost = views::data_loss::refusal(&core.view(), &requested);
                static_addresses::check(core, &requested)
                    .into_iter()
                    .chain(sites::check(core.state(), &requested))
                    .chain(databases::refusals(core.state(), &requested))
                    .chain(old)
                    .chain(lost)
                    .collect::<Vec<_>>()
            }),
            self.image_refusals(cluster, revision),
        )?;
        Ok([limits, ports, fixed, images].concat())
    }
}

/// Checks a revision against the limits for all apps. The revision must not be planned before this check.
async fn check_size(cluster: &Cluster, revision: &SealedRevision) -> Result<(), ApiError> {
    let revision = revision.clone();
    let check = move |core: &Core| limits::check(&revision, core.state().hosts().count());
    Ok(cluster.core.on_snapshot(check).await??)
}

/// Returns the revision for a request, or `None` if nothing changes.
fn build_revision(
    core: &Core,
    request: &SubmitRequest,
    wall: WallSeconds,
) -> Result<Option<SealedRevision>, ApiError> {
    let requested = unseal(&request.revision)?;
    let snapshot = snapshots::order(core, request, wall)?;
    let options = SubmitOptions {
        expected: request.expected.as_ref(),
        snapshot: snapshot.as_ref(),
        retry: request.retry,
        order: request.order.as_ref(),
        by: request.by.as_deref(),
        asked: request.asked.as_ref(),
        ..SubmitOptions::new(core.me(), &request.command, wall)
    };
    let next = next_revision(core.state(), requested, &options).map_err(revision_error)?;
    next.iter().try_for_each(|next| snapshots::check_change(core, next))?;
    Ok(next.map(SealedRevision::new))
}
