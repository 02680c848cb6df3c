//! Authorization: one check for every route and listener. A route must declare the access that it requires.

use axum::RequestExt;
use axum::extract::{RawPathParams, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;

use super::handler::ApiState;
use super::permissions::{Permissions, forbidden, read_only};
use super::{ApiError, Backend, ErrorKind, did_you_mean};
pub use crate::deprecated::access::*;
use muster_model::{AppName, Intent, ProjectRole, Role};
use muster_swarm::{Actor, Caller};

/// The client of a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Principal {
    /// A user of this host's socket.
    Local,
    /// An operator, authenticated by certificate.
    Operator(Caller),
}

impl Principal {
    /// Returns the client as recorded in the audit log.
    pub fn by(&self) -> Actor {
        match self {
            Self::Local => Actor::local(),
            Self::Operator(Caller { id, public_key: _, name, role: _, address }) => {
                Actor { who: format!("{name} ({id})"), from: address.to_string() }
            }
        }
    }

    /// Checks that the client uses the socket.
    ///
    /// # Errors
    ///
    /// `Forbidden` for remote operators.
    pub fn require_local(&self) -> Result<(), ApiError> {
        match self {
            Self::Local => Ok(()),
            Self::Operator(_) => {
                Err(forbidden("this request is only available on the host itself")
                    .hint("run the command there, or pass the agent's socket with `--socket`"))
            }
        }
    }

    /// Returns the name of a remote operator, or `None` for a user of the socket.
    pub fn name(&self) -> Option<String> {
        match self {
            Self::Local => None,
            Self::Operator(caller) => Some(caller.name.clone()),
        }
    }

    /// Returns the name of the client if it has the role `member`.
    pub fn member(&self) -> Option<&str> {
        match self {
            Self::Operator(caller) if caller.role == Role::Member => Some(&caller.name),
            Self::Local | Self::Operator(_) => None,
        }
    }

    /// Returns the client with its current roles.
    ///
    /// # Errors
    ///
    /// If the roles of a member cannot be read.
    pub async fn me(&self, backend: &dyn Backend) -> Result<Permissions, ApiError> {
        let (name, role) = match self {
            Self::Local => ("local", Role::Operator),
            Self::Operator(caller) => (caller.name.as_str(), caller.role),
        };
        let projects = match self.member() {
            Some(name) => backend.roles_of(name).await?,
            None => <_>::default(),
        };
        Ok(Permissions { name: name.to_owned(), role, projects })
    }
}

/// Access that a route requires. Members are refused unless the variant mentions them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// The roles `viewer` and `operator`, or the socket: the request changes nothing.
    Look,
    /// The role `operator`, or the socket.
    Change,
    /// Like `Look`, and viewers of the project `{app}` in the path.
    LookApp,
    /// Like `Change`, and deployers of the project `{app}` in the path.
    ChangeApp,
    /// Like `Change`, and admins of the project `{app}` in the path.
    ManageApp,
    /// Everybody. The handler uses [`Permissions`] to filter its response, or to check the app that the request names.
    Any,
    /// Like `Change`, and members. The handler uses [`Permissions`] to check the app that the request names.
    ChangeNamed,
    /// Like `Change`, and admins of any project. The backend checks the app that the request names.
    ManageNamed,
    /// A certificate with any role: the request concerns the operator itself.
    Own,
    /// The socket: the request concerns this host itself.
    Here,
}

impl Access {
    /// Checks a client with its roles. `app` is the project in the path.
    ///
    /// # Errors
    ///
    /// Returns an error if the client has insufficient access.
    pub fn judge(
        self,
        principal: &Principal,
        me: &Permissions,
        app: Option<&AppName>,
    ) -> Result<(), ApiError> {
        let in_project = |role| match app {
            Some(app) => me.require(app, role),
            None => Err(ApiError::user("the path contains no valid app name")),
        };
        match (self, me.role) {
            (Self::Own, _) if *principal == Principal::Local => {
                Err(forbidden("a connection through a host's socket has no certificate to renew"))
            }
            (Self::Here, _) => principal.require_local(),
            (Self::Any | Self::Own, _)
            | (Self::Look, Role::Viewer | Role::Operator)
            | (Self::Change | Self::ManageNamed, Role::Operator)
            | (Self::ChangeNamed, Role::Member | Role::Operator) => Ok(()),
            (Self::Change | Self::ChangeNamed | Self::ManageNamed, Role::Viewer) => {
                Err(read_only(&me.name))
            }
            (Self::ManageNamed, Role::Member) => me.require_admin(),
            (Self::Look | Self::Change, Role::Member) => Err(forbidden(format!(
                "permission denied: `{}` has the role `member`, and this request concerns the \
                 whole cluster",
                me.name
            ))
            .hint("ask an operator; `muster access apps` shows the apps that you can use")),
            (Self::LookApp, _) => in_project(ProjectRole::Viewer),
            (Self::ChangeApp, _) => in_project(ProjectRole::Deployer),
            (Self::ManageApp, _) => in_project(ProjectRole::Admin),
        }
    }
}

/// A route and its requirements.
pub(super) struct Route {
    /// Path in axum's syntax.
    pub(super) path: &'static str,
    pub(super) access: Access,
    pub(super) handler: MethodRouter<ApiState>,
}

impl Route {
    pub(super) fn new(access: Access, path: &'static str, handler: MethodRouter<ApiState>) -> Self {
        Self { path, access, handler }
    }

    /// Returns path and handler, protected by the access check.
    pub(super) fn into_guarded(self, shared: &ApiState) -> (&'static str, MethodRouter<ApiState>) {
        let Self { path, access, handler } = self;
        let guard = Guard { state: shared.clone(), access, path };
        (path, handler.route_layer(middleware::from_fn_with_state(guard, check_access)))
    }
}

#[derive(Clone)]
struct Guard {
    state: ApiState,
    access: Access,
    path: &'static str,
}

async fn check_access(State(guard): State<Guard>, mut request: Request, next: Next) -> Response {
    let Guard { state, access, path } = guard;
    // Without a client, nobody can be authorized. This is a bug in the listener.
    let Some(principal) = request.extensions().get::<Principal>().cloned() else {
        return ApiError::cluster("bug: the request has no client").into_response();
    };
    let me = match principal.me(&*state.backend).await {
        Ok(me) => me,
        Err(error) => return error.into_response(),
    };
    // Decoded in the same way as for the handler.
    let parameters = request.extract_parts::<RawPathParams>().await.ok();
    let mut parameters = parameters.iter().flatten();
    let app = parameters.find(|(key, _)| *key == "app").map(|(_, app)| AppName::new(app));
    let endpoint = path.trim_start_matches("/v1/");
    if let Err(error) = access.judge(&principal, &me, app.as_ref()) {
        state.backend.note_refused(&principal, endpoint, &error).await;
        return error.into_response();
    }
    request.extensions_mut().insert(me.clone());
    let ticket = state.admission.admit((&principal, &me), (path, access)).await;
    let response = ticket.scope(next.run(request)).await;
    let Some(error) = response.extensions().get::<ApiError>().cloned() else { return response };
    match (error.kind, app) {
        // Only the handler can check an app that is named in the body.
        (ErrorKind::Forbidden, _) if me.is_member() => {
            state.backend.note_refused(&principal, endpoint, &error).await;
            response
        }
        (ErrorKind::NotFound, Some(app)) => {
            with_similar_app(error, &app, &me, &*state.backend).await.into_response()
        }
        _ => response,
    }
}

/// Suggests a similar name if the error is [`ApiError::unknown_app`]. Backends never name other apps themselves,
/// because only this layer knows which ones the client may see.
pub(super) async fn with_similar_app(
    error: ApiError,
    app: &AppName,
    me: &Permissions,
    backend: &dyn Backend,
) -> ApiError {
    if error != ApiError::unknown_app(app) {
        return error;
    }
    let apps = backend.apps().await.unwrap_or_default();
    let known = apps.iter().filter(|app| app.intent == Intent::Run && me.sees(&app.app));
    let otherwise = error.hint.clone().unwrap_or_default();
    error.hint(did_you_mean(app.as_str(), known.map(|app| app.app.as_str()), &otherwise))
}

#[cfg(test)]
mod tests;
