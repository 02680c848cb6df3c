//! Authorizes text from the editor: a pasted Compose file, or changes to the stored files of an app.
//! [`muster_translate::replay`] checks and translates it.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use data_encoding::BASE64;
use tokio::sync::Semaphore;

use super::draft::{Draft, request};
use crate::edits::{self, ApplyOptions};
use crate::endpoints::apps::sources::check_not_from_git;
use crate::endpoints::apps::stored::{secret_sources, visible_variables};
use crate::handler::RequestContext;
use crate::{
    ApiError, CURRENT_SOURCE, ErrorKind, Permissions, PlanQuery, Principal, SourceView,
    SubmitRequest,
};
use muster_model::{AppName, AppSource, HostId, Intent, Revision, Role};
use muster_swarm::Caller;
use muster_translate::Translation;
use muster_translate::replay::{Replay, Replayed, pasted};

/// Maximum size of all text in a request, in bytes.
const TEXT_MAX: usize = 1 << 20;

/// Allows one translation at a time, since a large one takes a core and some memory.
static TRANSLATION_LOCK: Semaphore = Semaphore::const_new(1);

/// Deploys a Compose file that needs no other files than its `.env`.
pub(super) async fn paste(
    cx: &RequestContext,
    app: &AppName,
    compose: &str,
    env: &str,
) -> Result<Draft, ApiError> {
    check_size(compose.len() + env.len())?;
    // In an existing app, `./data` may mean a folder on a host, which must not turn into an empty volume.
    let current = cx.backend.revision(app).await;
    let is_new = match current {
        Ok(current) => current.intent == Intent::RemoveWithVolumes,
        Err(error) => error.kind == ErrorKind::NotFound,
    };
    let remote =
        is_new || cx.backend.source(app, CURRENT_SOURCE).await.is_ok_and(|view| view.source.remote);
    let source = AppSource { remote, ..pasted(compose, env) };
    let replayed = run(replay_for(cx, &cx.permissions, app).await?, source).await?;
    Ok(draft(replayed))
}

/// Deploys the stored files of an app, with new text for some of them.
pub(super) async fn edit(
    cx: &RequestContext,
    app: &AppName,
    base: &str,
    files: BTreeMap<String, String>,
    variables: Option<String>,
) -> Result<Draft, ApiError> {
    check_size(files.values().chain(&variables).map(String::len).sum())?;
    check_not_from_git(&*cx.backend, app).await?;
    let stored = cx.backend.source(app, CURRENT_SOURCE).await?;
    let member = cx.principal.member();
    let view = member.map_or_else(|| stored.clone(), |name| stored.for_member(name));
    if view.hash != base {
        let message = format!("the files of app `{app}` have changed since they were opened");
        let hint = Some("copy your changes, and open the files again".to_owned());
        return Err(ApiError { kind: ErrorKind::Conflict, message, hint });
    }
    let deployed = cx.backend.revision_at(app, stored.revision.as_str()).await?;
    let mut replay = replay_for(cx, &cx.permissions, app).await?;
    replay.deployed = Some(deployed);
    let before = run(replay.clone(), view.source.clone()).await?;
    if let Some(author) = stored.source.member.as_deref().filter(|_| member.is_none()) {
        check_member_files(cx, author, &stored, &replay, before.revision).await?;
    }
    replay.builds = before.builds;
    let mut after = run(replay, with_changes(view, files, variables)?).await?;
    let mut withheld = stored.source.files;
    withheld.retain(|_, file| member.is_some_and(|name| file.shared_with(name).is_some()));
    after.source.files.append(&mut withheld);
    Ok(draft(after))
}

fn with_changes(
    view: SourceView,
    files: BTreeMap<String, String>,
    variables: Option<String>,
) -> Result<AppSource, ApiError> {
    let SourceView { mut source, read_only, .. } = view;
    for (path, text) in files {
        let Some(file) = source.files.get_mut(&path).filter(|_| !read_only.contains(&path)) else {
            return Err(ApiError::user(format!("`{path}` cannot be edited here"))
                .hint("change it in the project folder, and run `muster up`"));
        };
        (file.content, file.author) = (BASE64.encode(text.as_bytes()), None);
    }
    if let Some(text) = variables {
        source.variables = muster_compose::read_variables(&text, &|_| None).map_err(|reason| {
            ApiError::user(format!("invalid variables: {reason}"))
                .hint("write one `NAME=value` per line")
        })?;
    }
    Ok(source)
}

/// A member can store any text beside a harmless revision. An operator who changes one line of it must not deploy the
/// rest with more rights than its author has. `unchanged` is what it means with the operator's rights.
async fn check_member_files(
    cx: &RequestContext,
    member: &str,
    stored: &SourceView,
    replay: &Replay,
    unchanged: Option<Revision>,
) -> Result<(), ApiError> {
    let author = Principal::Operator(Caller {
        id: HostId::new(""),
        public_key: [0; 32],
        name: member.to_owned(),
        role: Role::Member,
        address: (Ipv4Addr::UNSPECIFIED, 0).into(),
    });
    let theirs = replay_for(cx, &author.me(&*cx.backend).await?, &replay.app).await?;
    let theirs = Replay { secrets: theirs.secrets, ..replay.clone() };
    let revision = run(theirs, stored.for_member(member).source).await?.revision;
    let reason = match revision {
        None => "they are invalid".to_owned(),
        Some(_) if revision != unchanged => {
            "they use variables that members cannot read".to_owned()
        }
        Some(revision) => {
            match cx.backend.plan(&author, revision.into(), PlanQuery::default()).await {
                // The edit may replace a missing image.
                Ok(plan) => match plan.refusals.into_iter().find(|refusal| refusal.image.is_none())
                {
                    Some(refusal) => refusal.message,
                    None => return Ok(()),
                },
                Err(error) => error.message,
            }
        }
    };
    Err(ApiError::user(format!(
        "`{member}` stored these files, but could not deploy them now: {reason}"
    ))
    .hint("get them with `muster config --source -o FOLDER`, review them, and run `muster up`"))
}

async fn replay_for(
    cx: &RequestContext,
    me: &Permissions,
    app: &AppName,
) -> Result<Replay, ApiError> {
    let secrets = secret_sources(visible_variables(me, cx.backend.variables().await?));
    Ok(Replay { app: app.clone(), secrets, deployed: None, builds: None })
}

async fn run(replay: Replay, source: AppSource) -> Result<Replayed, ApiError> {
    let permit = TRANSLATION_LOCK.acquire().await;
    let work = move || {
        let _turn = permit;
        replay.check(source, like_up)
    };
    let checked = tokio::task::spawn_blocking(work).await;
    checked.map_err(|error| ApiError::cluster(format!("bug: cannot load the file: {error}")))?
}

fn like_up(
    translation: &Translation,
    source: &AppSource,
    host: Option<&str>,
) -> Result<Revision, ApiError> {
    let options = ApplyOptions { may_complete: source.may_complete, ..ApplyOptions::default() };
    let mut revision = options.revision(translation, None, false)?;
    if let Some(host) = host {
        edits::pin_to(host, &mut revision);
    }
    Ok(revision)
}

fn check_size(n_bytes: usize) -> Result<(), ApiError> {
    if n_bytes > TEXT_MAX {
        return Err(ApiError::user("the Compose file and its variables are larger than 1 MiB")
            .hint("deploy it with `muster up`"));
    }
    Ok(())
}

fn draft(Replayed { problems, revision, mut source, builds: _ }: Replayed) -> Draft {
    let request = revision.map(|revision| {
        source.edited = true;
        source.deduplicate(&revision);
        SubmitRequest { source: Some(Box::new(source)), ..request(revision, None, "up").retrying() }
    });
    Draft { problems, request, unplanned: Vec::new() }
}
