//! The files that apps were deployed from, and what an editor needs besides them.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::extract::Path;
use axum::response::Response;
use data_encoding::BASE64;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::LOCAL_TIMEOUT;
use crate::handler::RequestContext;
use crate::handler::bodies::{json, with_body};
use crate::redact::ids;
use crate::{ApiError, Backend, short_commit};
use muster_compose::inputs::{is_encrypted, write_variables};
use muster_model::{AppName, AppSource, RevisionId, SourceFile, sha256_hex};

/// Selects the newest revision that runs the app.
pub const CURRENT_SOURCE: &str = "current";
/// Maximum length of a `docker run` command in bytes.
const COMMAND_MAX: usize = 32 * 1024;

endpoints! {
    impl Backend {
        /// Returns the files that a revision was deployed from. `which` is a sequence, a prefix of an id, `previous` or
        /// `current`. Members only get the variables that the app uses.
        fn source(app: &AppName, which: &str) -> SourceView, unsupported: "keep the files of apps" {
            GET "/v1/apps/{app}/sources/{which}", ChangeApp, timeout: LOCAL_TIMEOUT, handler: source;
        }
    }
    routes {
        /// Returns the key paths of a Compose file, with the values of the keys that only allow a few.
        GET "/v1/editor/keys", Any, handler: keys, response: Json(muster_translate::completion::Completions);
        /// Converts a `docker run` command to a Compose file. Changes nothing.
        POST "/v1/editor/convert", Any, handler: convert,
            request: [Json(RunCommand)], response: Json(ConvertedCommand);
    }
}

/// The files of a revision.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceView {
    /// The revision.
    pub revision: RevisionId,
    /// The sequence of the revision that the files were stored with.
    pub sequence: u64,
    /// Identifies the content, for `base` of an edit.
    pub hash: String,
    /// The files, with all their contents.
    pub source: AppSource,
    /// The variables of the source, as an env file.
    pub variables: String,
    /// Files that this client cannot edit: binary, encrypted or incomplete files.
    pub read_only: BTreeSet<String>,
}

impl SourceView {
    /// Returns the view for operators.
    pub fn new(revision: RevisionId, sequence: u64, source: AppSource) -> Self {
        let is_text = |file: &SourceFile| {
            let content = BASE64.decode(file.content.as_bytes()).unwrap_or_default();
            str::from_utf8(&content).is_ok_and(|text| !text.contains('\0') && !is_encrypted(text))
        };
        let read_only = source.files.iter().filter(|(_, file)| !is_text(file));
        Self {
            revision,
            sequence,
            hash: sha256_hex(&source.to_json()),
            variables: write_variables(&source.variables),
            read_only: read_only.map(|(path, _)| path.clone()).collect(),
            source,
        }
    }

    /// Returns the view for a project member.
    pub(super) fn for_member(&self, name: &str) -> Self {
        let (mut source, mut read_only) = (self.source.clone(), self.read_only.clone());
        muster_translate::source::reduce_variables(&mut source, name);
        for (path, file) in &mut source.files {
            if let Some(shared) = file.shared_with(name) {
                file.content = BASE64.encode(shared.as_bytes());
                read_only.insert(path.clone());
            }
        }
        // The hash of the complete files would let them test a guess.
        Self { read_only, ..Self::new(self.revision.clone(), self.sequence, source) }
    }
}

/// A command to convert.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunCommand {
    /// The command, in the syntax of a POSIX shell.
    pub command: String,
}

/// A command as a Compose file.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ConvertedCommand {
    /// A name for the app.
    pub app: String,
    /// Text of the Compose file.
    pub compose: String,
}

/// Refuses an app that follows a branch, because its files are in the repository.
pub(super) async fn check_not_from_git(
    backend: &dyn Backend,
    app: &AppName,
) -> Result<(), ApiError> {
    let Some(git) = backend.git_sources().await?.into_iter().find(|git| git.app == *app) else {
        return Ok(());
    };
    let commit = git.running_commit.as_deref().map_or(git.branch.as_str(), short_commit);
    Err(ApiError::user(format!("app `{app}` is deployed from `{}` at `{commit}`", git.url))
        .hint("use the files in that repository"))
}

async fn source(cx: RequestContext, Path((app, which)): Path<(String, String)>) -> Response {
    let app = AppName::new(app);
    let view = async {
        let which = match which == CURRENT_SOURCE {
            true => check_not_from_git(&*cx.backend, &app).await.map(|()| which)?,
            false => ids::resolve(&cx.permissions, &*cx.backend, &app, which).await?,
        };
        let mut view = cx.backend.source(&app, &which).await?;
        ids::hide(&cx.permissions, &*cx.backend, &app, &mut view.revision).await;
        Ok(cx.principal.member().map(|name| view.for_member(name)).unwrap_or(view))
    };
    json(view.await)
}

async fn keys() -> Response {
    json(Ok(muster_translate::completion::completions()))
}

async fn convert(body: Body) -> Response {
    with_body(body, async |RunCommand { command }| {
        if command.len() > COMMAND_MAX {
            return Err(
                ApiError::user("the command is longer than 32 KiB").hint("write a Compose file")
            );
        }
        let (app, file) = muster_translate::docker_run::convert(&command)
            .map_err(|error| ApiError::user(error.to_string()).hint(error.hint()))?;
        let compose = muster_compose::print::value_to_yaml(&file)
            .map_err(|error| ApiError::user(format!("cannot write the Compose file: {error}")))?;
        Ok(ConvertedCommand { app, compose })
    })
    .await
}
