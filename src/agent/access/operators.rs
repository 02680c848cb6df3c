//! Remote operators, who work on the cluster from a machine that is not a member: invites, admits and removes them.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;

use super::audit::AuditChange;
use super::dashboard::accounts::has_account;
use super::dashboard::stored::end_sessions;
use super::tokens;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::rpc::encode;
use muster_api::{
    ApiError, ErrorKind, Greeting, OperatorRemoved, OperatorRequest, OperatorToken, OperatorView,
    Principal, RenewRequest, Renewal, did_you_mean,
};
use muster_logic::core::{Core, Event};
use muster_model::{HostId, Liveness, Operator};
use muster_swarm::{Caller, DASHBOARD_ID, Invitation, JoinRefused, Purpose};

/// Maximum length of a name.
const NAME_MAX: usize = 63;

/// Returns all remote operators by name.
pub(crate) fn all(core: &Core) -> Vec<OperatorView> {
    let view = core.view();
    let all = core.state().operators().into_iter().map(|(id, (host, operator))| {
        let Operator { name, role, invited_by, since } = operator.clone();
        let host = view.host_name(host);
        OperatorView { id: id.clone(), name, role, invited_by, host, since: since.0 }
    });
    let mut all: Vec<_> = all.collect();
    all.sort_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
    all
}

/// Creates an invitation.
///
/// # Errors
///
/// If the name is invalid, or the token cannot be stored.
pub(crate) async fn invite(
    cluster: &Cluster,
    principal: &Principal,
    request: OperatorRequest,
) -> Result<OperatorToken, ApiError> {
    let OperatorRequest { name, role, ttl_seconds } = request;
    check_name(&name)?;
    if ttl_seconds == 0 {
        return Err(ApiError::user("the invitation must be valid for at least one second"));
    }
    let wanted = name.clone();
    if let Some(id) = cluster.core.query(move |core| find_by_name(core, &wanted)).await? {
        return Err(name_taken(&name, &id));
    }
    let invitation = Invitation { name: name.clone(), role, invited_by: principal.by().who };
    let lifetime = Duration::from_secs(ttl_seconds);
    let token =
        tokens::create(cluster, principal, lifetime, Purpose::Operator(invitation), 1).await?;
    Ok(OperatorToken { token, name, role, ttl_seconds })
}

/// Validates a person's name.
pub(crate) fn check_name(name: &str) -> Result<(), ApiError> {
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.' | '@');
    if name.is_empty() || name.len() > NAME_MAX || !name.chars().all(good) {
        return Err(ApiError::user(format!("invalid name `{name}`"))
            .hint(format!("use at most {NAME_MAX} letters, digits, `-`, `_`, `.` and `@`")));
    }
    Ok(())
}

/// Returns the operator with this name.
pub(super) fn find_by_name(core: &Core, name: &str) -> Option<HostId> {
    let operators = core.state().operators();
    operators.iter().find(|(_, (_, operator))| operator.name == name).map(|(id, _)| (*id).clone())
}

fn name_taken(name: &str, id: &HostId) -> ApiError {
    ApiError::user(format!("there is already a person `{name}` (id {id})"))
        .hint(format!("choose another name, or remove that person with `muster access rm {name}`"))
}

/// Returns the members' addresses, live members first.
pub(super) fn members(core: &Core) -> Vec<(HostId, SocketAddr)> {
    let membership = core.membership();
    let mut others: Vec<(Liveness, HostId)> =
        membership.members().iter().map(|(id, member)| (member.liveness, id.clone())).collect();
    others.sort();
    let others = others.into_iter();
    let others = others.filter_map(|(_, id)| membership.address(&id).map(|address| (id, address)));
    std::iter::once((core.me().clone(), core.facts().address)).chain(others).collect()
}

impl Agent {
    /// Admits an operator with a valid invitation. The cluster lists the operator from then on.
    ///
    /// # Errors
    ///
    /// The reason for rejecting the request, for the user of `muster context add`.
    pub(crate) async fn enrol(
        &self,
        cluster: &Cluster,
        id: HostId,
        address: SocketAddr,
        invitation: Invitation,
    ) -> Result<Bytes, JoinRefused> {
        let refused = |error: ApiError| JoinRefused { message: error.message, hint: error.hint };
        self.check_token(cluster, &id).await?;
        let Invitation { name, role, invited_by } = invitation;
        let (operator_name, key) = (name.clone(), id.clone());
        let query = cluster.core.query(move |core| {
            let is_used =
                core.state().is_removed(&key) || core.membership().members().contains_key(&key);
            (
                is_used,
                find_by_name(core, &operator_name).filter(|other| *other != key),
                members(core),
            )
        });
        let (is_used, namesake, members) = query.await.map_err(refused)?;
        if is_used {
            return Err(refused(ApiError::user(format!(
                "the key {id} already belongs to a host or another person"
            ))));
        }
        if let Some(other) = namesake {
            return Err(refused(name_taken(&name, &other)));
        }
        let since = cluster.core.now().wall;
        let operator = Operator { name: name.clone(), role, invited_by, since };
        let event = Event::LetIn(id.clone(), operator);
        let delta = cluster.changes.apply(event).await.map_err(refused)?;
        cluster.replicate(delta).await.map_err(refused)?;
        tracing::info!(%id, name, %role, %address, "admitting a person");
        Ok(encode(&Greeting { members }))
    }

    /// Removes an operator, whose certificate is then rejected by every host.
    ///
    /// # Errors
    ///
    /// If the operator does not exist, or the removal cannot be stored.
    pub(crate) async fn handle_remove_operator(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        operator: &str,
    ) -> Result<OperatorRemoved, ApiError> {
        let removed = self.revoke_operator(cluster, principal, operator).await;
        let old = removed.as_ref().map(|removed| removed.id.to_string()).unwrap_or_default();
        let changed = AuditChange {
            operation: format!("operator rm {operator}"),
            old,
            ..AuditChange::default()
        };
        self.audit_change(&principal.by(), changed, &removed).await;
        removed
    }

    async fn revoke_operator(
        &self,
        cluster: &Cluster,
        principal: &Principal,
        operator: &str,
    ) -> Result<OperatorRemoved, ApiError> {
        let wanted = operator.to_owned();
        let (id, name) = cluster.core.query(move |core| find(core, &wanted)).await??;
        let is_own = |caller: &Caller| {
            caller.id == id || caller.id.as_str() == DASHBOARD_ID && caller.name == name
        };
        if matches!(principal, Principal::Operator(caller) if is_own(caller)) {
            // The operator would not receive the response.
            return Err(ApiError::user("you cannot remove your own access")
                .hint("ask another operator, or run this on a cluster host"));
        }
        // Revoke what belongs to the name first: the command cannot be retried once the operator is removed.
        self.revoke_roles(cluster, &name).await?;
        end_sessions(cluster, &name).await?;
        let (stored, alive) = cluster.revoke_key(id.clone()).await?;
        tokens::deploy::forget(cluster, &id).await?;
        tracing::warn!(%id, name, "removed a person from the cluster");
        Ok(OperatorRemoved { id, name, stored, alive })
    }

    /// Renews an operator's certificate if requested, and returns the members' addresses.
    ///
    /// # Errors
    ///
    /// If the certificate cannot be created.
    pub(crate) async fn handle_renew_operator(
        &self,
        cluster: &Cluster,
        caller: &Caller,
        request: RenewRequest,
    ) -> Result<Renewal, ApiError> {
        let members = cluster.core.query(members).await?;
        if !request.certificate {
            return Ok(Renewal { grant: None, members });
        }
        tokens::deploy::refuse(cluster, &Principal::Operator(caller.clone())).await?;
        let Caller { id: _, public_key, name, role, address: _ } = caller;
        let (identity, now) = (cluster.transport.identity(), cluster.core.now().wall);
        let grant = identity.grant(*public_key, name, *role, now);
        let grant = grant.map_err(|error| ApiError::cluster(error.to_string()));
        let changed = AuditChange::of("operator renew".to_owned());
        self.audit_change(&Principal::Operator(caller.clone()).by(), changed, &grant).await;
        Ok(Renewal { grant: Some(grant?), members })
    }
}

/// Returns an operator by name or id.
fn find(core: &Core, wanted: &str) -> Result<(HostId, String), ApiError> {
    let operators = core.state().operators();
    let found: Vec<_> = operators
        .iter()
        .filter(|(id, (_, operator))| operator.name == wanted || id.as_str() == wanted)
        .map(|(id, (_, operator))| ((*id).clone(), operator.name.clone()))
        .collect();
    match found.as_slice() {
        [found] => Ok(found.clone()),
        [] if has_account(core.state(), wanted) => {
            Err(ApiError::user(format!("`{wanted}` only has an account for single sign-on"))
                .hint(format!("block it with `muster dashboard revoke {wanted}`")))
        }
        [] => Err(ApiError {
            kind: ErrorKind::NotFound,
            message: format!("no person `{wanted}` in this cluster"),
            hint: Some(did_you_mean(
                wanted,
                operators.values().map(|(_, operator)| operator.name.as_str()),
                "run `muster access ls` to see who has access",
            )),
        }),
        several => {
            let ids: Vec<&str> = several.iter().map(|(id, _)| id.as_str()).collect();
            Err(ApiError::user(format!("several people are named `{wanted}`"))
                .hint(format!("use the id of one of them: {}", ids.join(", "))))
        }
    }
}
