//! Stores configs and secrets for Compose files with `external: true`, and puts their contents into submitted
//! revisions. Never shows the content of a secret.

pub(crate) mod managed;
pub(crate) mod variables;

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use data_encoding::BASE64;

use crate::cluster::Cluster;
use crate::errors::{self, refusal};
use crate::handle::Agent;
use muster_api::{
    ApiError, ConfigContent, ErrorKind, Principal, Refusal, StoreRequest, StoredChanged,
    StoredFiles, StoredView, UnstoreRequest, VariableView, did_you_mean,
};
use muster_logic::Delta;
use muster_logic::core::{Core, Event};
use muster_logic::state::State;
use muster_model::limits::{BYTES_MAX, Limit};
use muster_model::{
    AppName, FileSpec, Intent, Revision, SealedRevision, StoredChange, StoredInfo, StoredKind,
    StoredName, WallSeconds,
};
use muster_views::preview::unseal;

#[async_trait]
impl StoredFiles for Agent {
    async fn stored(&self) -> Result<Vec<StoredView>, ApiError> {
        self.cluster()?.core.query(|core| views(core.state())).await
    }

    async fn variables(&self) -> Result<Vec<VariableView>, ApiError> {
        self.cluster()?.core.on_snapshot(|core| variables::views(core.state())).await
    }

    async fn config_content(&self, name: &str) -> Result<ConfigContent, ApiError> {
        let name = StoredName { kind: StoredKind::Config, name: name.to_owned() };
        let query = move |core: &Core| {
            let content = content(core.state(), &name).map_err(|refusal| ApiError {
                kind: ErrorKind::NotFound,
                message: refusal.message,
                hint: refusal.hint,
            });
            content.map(|content| ConfigContent { content })
        };
        self.cluster()?.core.query(query).await?
    }

    async fn store(
        &self,
        principal: &Principal,
        request: StoreRequest,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        if request.name.kind == StoredKind::Login {
            self.check_login(&request).await?;
        }
        let verb = if request.replace { "rotate" } else { "create" };
        let what = format!("{} {verb} {}", request.name.kind, request.name.name);
        let now = cluster.core.now().wall;
        let change =
            cluster.core.query(move |core| next_change(core.state(), request, now)).await?;
        let result = match change {
            Ok(changes) => cluster.change_stored(changes.into_iter().collect()).await,
            Err(error) => Err(error),
        };
        self.audited(principal, what, result).await
    }

    async fn unstore(
        &self,
        principal: &Principal,
        request: UnstoreRequest,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let what = format!("{} rm {}", request.kind, request.names.join(" "));
        let result = match cluster.core.query(move |core| removals(core.state(), request)).await? {
            Ok(changes) => cluster.change_stored(changes).await,
            Err(error) => Err(error),
        };
        self.audited(principal, what, result).await
    }
}

impl Cluster {
    /// Writes changes here and to the disk of another host.
    pub(crate) async fn change_stored(
        &self,
        changes: Vec<StoredChange>,
    ) -> Result<StoredChanged, ApiError> {
        if changes.is_empty() {
            return Ok(StoredChanged { changed: false, stored: 0, alive: 0 });
        }
        let mut written = Delta::default();
        for change in changes {
            written
                .records
                .extend(self.changes.apply(Event::Stored(Box::new(change))).await?.records);
        }
        let (stored, alive) = self.replicate(written).await?;
        Ok(StoredChanged { changed: true, stored, alive })
    }

    /// Returns a submitted revision with the contents of the stored configs and secrets that it uses, and what is
    /// missing.
    pub(crate) async fn with_stored(
        &self,
        revision: SealedRevision,
    ) -> Result<(SealedRevision, Vec<Refusal>), ApiError> {
        if !files(&revision).any(|(_, file)| lacks_content(file)) {
            return Ok((revision, Vec::new()));
        }
        let mut filled = unseal(&revision)?;
        let fill = move |core: &Core| {
            check_fill(core.state(), &filled)?;
            let missing = fill(core.state(), &mut filled);
            Ok((SealedRevision::new(filled), missing))
        };
        self.core.on_snapshot(fill).await?
    }
}

/// Returns the change for a request, or `None` if the content is the same already.
fn next_change(
    state: &State,
    request: StoreRequest,
    now: WallSeconds,
) -> Result<Option<StoredChange>, ApiError> {
    let StoreRequest { name, content, labels, replace } = request;
    check_kind(name.kind)?;
    check_name(&name)?;
    let bytes = BASE64.decode(content.as_bytes());
    let bytes = bytes.map_err(|_| ApiError::user("the content is not valid base64"))?;
    if name.kind == StoredKind::Variable {
        variables::check_value(&name, &bytes)?;
    }
    let size = bytes.len();
    if size == 0 {
        return Err(ApiError::user(format!("the content of {name} is empty"))
            .hint("specify a non-empty file, or write the content to standard input"));
    }
    if size > name.kind.kib_max() * 1024 {
        let (kind, max) = (name.kind, name.kind.kib_max());
        return Err(ApiError::user(format!("the content of {name} is larger than {max} KiB"))
            .hint(format!("split it into several {kind}s, or use a volume")));
    }
    let known = state.stored_info(&name);
    let info = match (known, replace) {
        (Some(_), false) => {
            let hint = format!(
                "run `{} rotate {} FILE` to change it",
                name.kind.command(),
                arguments(&name)
            );
            return Err(ApiError::user(format!("{name} already exists")).hint(hint));
        }
        (None, true) => return Err(not_found(state, &name)),
        (Some(known), true) => known.clone(),
        (None, false) => StoredInfo { created: now, labels, ..StoredInfo::default() },
    };
    if replace && state.stored_text(&name).as_ref() == Some(&content) {
        return Ok(None);
    }
    let info = StoredInfo { updated: now, size: size as u64, ..info };
    Ok(Some(StoredChange { name, file: Some((info, content)) }))
}

/// Returns the removals for a request.
///
/// # Errors
///
/// If one does not exist, or if an app uses one.
fn removals(state: &State, request: UnstoreRequest) -> Result<Vec<StoredChange>, ApiError> {
    let UnstoreRequest { kind, names } = request;
    check_kind(kind)?;
    let names: BTreeSet<StoredName> =
        names.into_iter().map(|name| StoredName { kind, name }).collect();
    let users = users(state);
    for name in &names {
        if state.stored_info(name).is_none() {
            return Err(not_found(state, name));
        }
        if let Some(apps) = users.get(name) {
            let apps: Vec<String> = apps.iter().map(|app| format!("`{app}`")).collect();
            let noun = if apps.len() == 1 { "app" } else { "apps" };
            return Err(ApiError::user(format!("{name} is used by {noun} {}", apps.join(", ")))
                .hint("remove it from their Compose files and run `muster up`, or `muster down`"));
        }
    }
    Ok(names.into_iter().map(|name| StoredChange { name, file: None }).collect())
}

/// Rejects a name that cannot be stored.
pub(crate) fn check_name(name: &StoredName) -> Result<(), ApiError> {
    if name.is_valid() {
        return Ok(());
    }
    if name.kind == StoredKind::Variable {
        return Err(ApiError::user(format!("{name} has an invalid name"))
            .hint("use letters, digits and `_`, and do not start with a digit"));
    }
    let message = format!("`{}` is not a valid name for a {}", name.name, name.kind);
    Err(ApiError::user(message).hint(
        "use up to 64 letters, digits, `-`, `_` and `.`, starting and ending with a letter or \
         digit",
    ))
}

/// Returns the error for an object that does not exist.
pub(crate) fn not_found(state: &State, name: &StoredName) -> ApiError {
    let known = state.stored().filter(|(one, _)| one.kind == name.kind);
    let known = known.map(|(one, _)| one.name.as_str());
    let hint = match name.kind == StoredKind::Variable {
        true => {
            "run `muster secret ls --variable` to see all, and choose an app with `-p`".to_owned()
        }
        false => {
            let otherwise = format!("run `{} ls` to see all", name.kind.command());
            did_you_mean(&name.name, known, &otherwise)
        }
    };
    errors::not_found(format!("the cluster has no {name}"), hint)
}

/// Returns the arguments that select an object on the command line.
fn arguments(name: &StoredName) -> String {
    match (name.kind == StoredKind::Variable, name.as_variable()) {
        (true, (Some(project), name)) => format!("--variable -p {project} {name}"),
        (true, (None, name)) => format!("--variable {name}"),
        (false, _) => name.name.clone(),
    }
}

fn views(state: &State) -> Vec<StoredView> {
    let users = users(state);
    let view = |(name, info): (&StoredName, &StoredInfo)| {
        let StoredInfo { created, updated, size, pieces: _, labels } = info;
        StoredView {
            name: name.clone(),
            created: created.0,
            updated: updated.0,
            size: *size,
            labels: labels.clone(),
            apps: users.get(name).into_iter().flatten().cloned().collect(),
        }
    };
    // Older clients cannot read the kind of variables.
    let is_listed = |kind| !is_managed(kind) && kind != StoredKind::Variable;
    state.stored().filter(|(name, _)| is_listed(name.kind)).map(view).collect()
}

/// Returns true for kinds that agents manage themselves.
fn is_managed(kind: StoredKind) -> bool {
    match kind {
        StoredKind::Config | StoredKind::Secret | StoredKind::Login | StoredKind::Variable => false,
        StoredKind::Image
        | StoredKind::Token
        | StoredKind::Backup
        | StoredKind::Ingress
        | StoredKind::Certificate
        | StoredKind::Channel
        | StoredKind::Alert
        | StoredKind::Sink
        | StoredKind::Project
        | StoredKind::Git
        | StoredKind::Address
        | StoredKind::Source
        | StoredKind::Dashboard => true,
    }
}

/// Rejects kinds that have a command with checks of its own. Some contain programs that agents run.
fn check_kind(kind: StoredKind) -> Result<(), ApiError> {
    if !is_managed(kind) {
        return Ok(());
    }
    let hint = format!("use `{}`", kind.command());
    Err(ApiError::user(format!("a {kind} cannot be stored or removed like a secret")).hint(hint))
}

/// Returns the running apps that use each stored config and secret.
fn users(state: &State) -> BTreeMap<StoredName, BTreeSet<AppName>> {
    let mut users: BTreeMap<StoredName, BTreeSet<AppName>> = BTreeMap::new();
    let running = state.apps().filter_map(|app| Some((app, state.winner(app)?)));
    for (app, revision) in running.filter(|(_, revision)| revision.intent == Intent::Run) {
        let variables = variables::used(state, revision).map(|(name, _)| name);
        for name in files(revision).map(|(name, _)| name).chain(variables) {
            users.entry(name).or_default().insert(app.clone());
        }
    }
    users
}

/// Returns all files of a revision that come from stored configs and secrets.
fn files(revision: &Revision) -> impl Iterator<Item = (StoredName, &FileSpec)> {
    revision.files().filter_map(|file| Some((file.stored_name()?, file)))
}

fn lacks_content(file: &FileSpec) -> bool {
    file.external.is_some() && file.content.is_empty()
}

/// Checks the size of the missing contents before they are copied, since a revision can name one thousands of times.
fn check_fill(state: &State, revision: &Revision) -> Result<(), ApiError> {
    let missing = files(revision).filter(|(_, file)| lacks_content(file));
    let sizes = missing.filter_map(|(name, _)| Some(state.stored_info(&name)?.size));
    // In whole blocks, so that a refusal does not reveal the length of a password.
    let bytes = sizes.map(|size| size.next_multiple_of(3 * 1024) / 3 * 4).sum();
    Ok(Limit::Bytes.check(bytes, BYTES_MAX)?)
}

/// Adds the missing contents. Returns why some are still missing.
fn fill(state: &State, revision: &mut Revision) -> Vec<Refusal> {
    let mut missing = BTreeMap::new();
    for file in revision.files_mut().filter(|file| lacks_content(file)) {
        let Some(name) = file.stored_name() else { continue };
        match content(state, &name) {
            Ok(content) => file.content = content,
            Err(refusal) => _ = missing.insert(name, refusal),
        }
    }
    missing.into_values().collect()
}

/// Returns the content in base64, or why there is none.
fn content(state: &State, name: &StoredName) -> Result<String, Refusal> {
    if state.stored_info(name).is_none() {
        let hint = format!("run `{} create {} FILE` to create it", name.kind.command(), name.name);
        return Err(refusal(format!("the cluster has no {name}"), hint));
    }
    let arriving = || {
        let hint = "try again in a few seconds";
        refusal(format!("part of {name} has not reached this host yet"), hint)
    };
    state.stored_text(name).ok_or_else(arriving)
}

#[cfg(test)]
mod tests;
