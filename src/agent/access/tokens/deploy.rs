//! Deploy tokens. Each is a member with the role `deployer` in one project, so it is checked and removed like a person.
//! Unlike a person, it cannot outlive its expiry.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::access::dashboard::stored::Session;
use crate::access::operators::{self, check_name};
use crate::apps::stored::managed::read_all;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    ApiError, DeployTokenRequest, IssuedDeployToken, Principal, Projects, TokenKind, TokenView,
    forbidden,
};
use muster_logic::core::{Core, Event};
use muster_model::{
    AppName, HostId, Operator, ProjectRole, Role, StoredKind, StoredName, WallSeconds,
};

/// Maximum lifetime of a token.
const TTL_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Marks a member as a token.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    app: AppName,
    expires: WallSeconds,
}

fn stored_name(id: &HostId) -> StoredName {
    StoredName::new(StoredKind::Token, id.as_str())
}

pub(super) async fn create(
    agent: &Agent,
    cluster: &Cluster,
    principal: &Principal,
    DeployTokenRequest { app, name, ttl_seconds }: DeployTokenRequest,
) -> Result<IssuedDeployToken, ApiError> {
    // The token would outlive the session.
    if matches!(principal, Principal::Operator(caller) if Session::hash_of(caller).is_some()) {
        return Err(forbidden("a browser session cannot create deploy tokens")
            .hint("run `muster access token create -p APP` on the command line"));
    }
    if !app.is_valid() {
        return Err(
            ApiError::user(format!("invalid app name `{app}`")).hint("use the name of the app")
        );
    }
    check_name(&name)?;
    if !(1..=TTL_MAX.as_secs()).contains(&ttl_seconds) {
        return Err(ApiError::user("a deploy token must be valid for one second to ten years")
            .hint("use `--ttl` with a duration such as `365d`"));
    }
    let wanted = name.clone();
    let query =
        move |core: &Core| (operators::find_by_name(core, &wanted), operators::members(core));
    let (namesake, members) = cluster.core.query(query).await?;
    // Roles can be granted before a person arrives, and the token would inherit them.
    if namesake.is_some() || !agent.roles_of(&name).await?.is_empty() {
        return Err(ApiError::user(format!(
            "the name `{name}` belongs to another token or person"
        ))
        .hint("choose another one with `--name`"));
    }
    let (now, lifetime) = (cluster.core.now().wall, Duration::from_secs(ttl_seconds));
    let token = cluster.transport.identity().deploy_token(&name, (now, lifetime), members);
    let token = token.map_err(|error| ApiError::cluster(error.to_string()))?;
    let (id, expires) = (token.credentials.id().clone(), token.credentials.ends());
    let record = Record { app: app.clone(), expires };
    cluster.write_stored(stored_name(&id), Some(&record), |_| true).await?;
    let invited_by = principal.by().who;
    let member = Operator { name: name.clone(), role: Role::Member, invited_by, since: now };
    let admitted = cluster.changes.apply(Event::LetIn(id.clone(), member)).await?;
    cluster.replicate(admitted).await?;
    agent.set_role(principal, &app, &name, Some(ProjectRole::Deployer)).await?;
    Ok(IssuedDeployToken { token: token.to_string(), id: id.to_string(), expires: expires.0 })
}

/// Returns the tokens that are not revoked, including expired ones, which still hold their names.
pub(super) fn views(core: &Core) -> Vec<TokenView> {
    let mut records = read_all::<Record>(core.state(), StoredKind::Token);
    let members = operators::all(core).into_iter().filter_map(|member| {
        let Record { app, expires } = records.remove(member.id.as_str())?;
        Some(TokenView {
            id: member.id.to_string(),
            kind: TokenKind::Person,
            name: Some(member.name),
            role: Some(member.role),
            project: Some(app),
            uses_left: 0,
            expires: expires.0,
            created_by: member.invited_by,
            host: member.host,
        })
    });
    members.collect()
}

/// Deletes the record of a removed member, if it was a token.
pub(crate) async fn forget(cluster: &Cluster, id: &HostId) -> Result<(), ApiError> {
    let (name, key) = (stored_name(id), stored_name(id));
    let removed =
        cluster.write_stored::<()>(name, None, move |state| state.stored_info(&key).is_some());
    removed.await.map(drop)
}

/// Keeps a token from getting other credentials, which would outlive it.
///
/// # Errors
///
/// If the client is a deploy token.
pub(crate) async fn refuse(cluster: &Cluster, principal: &Principal) -> Result<(), ApiError> {
    let Principal::Operator(caller) = principal else { return Ok(()) };
    let name = stored_name(&caller.id);
    match cluster.core.query(move |core| core.state().stored_info(&name).is_some()).await? {
        true => {
            Err(forbidden("a deploy token cannot get other credentials").hint("ask an operator"))
        }
        false => Ok(()),
    }
}
