//! Sets up single sign-on, and allows accounts.

use async_trait::async_trait;

use super::accounts::{Account, Provider};
use crate::access::audit::AuditChange;
use crate::access::operators::check_name;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::ingress::certificates::local;
use muster_api::{
    AccountAllowed, AccountView, AllowAccount, ApiError, OidcProvider, OidcView, Principal,
    SetOidc, SingleSignOn, StoredChanged,
};
use muster_dashboard::{no_provider, secret};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::Role;

/// Maximum number of accounts. Every host stores each of them.
pub(super) const ACCOUNTS_MAX: usize = 1000;
/// Maximum length of a subject in OpenID Connect.
const SUBJECT_MAX: usize = 255;

#[async_trait]
impl SingleSignOn for Agent {
    async fn oidc(&self) -> Result<OidcView, ApiError> {
        let read = |core: &Core| Some((Provider::of(core.state())?, Account::all(core.state())));
        let Some((provider, all)) = self.cluster()?.core.query(read).await? else {
            return Ok(OidcView::default());
        };
        let Provider { issuer, client_id, client_secret, groups, .. } = provider;
        let mut accounts =
            Vec::from_iter(all.into_iter().filter(|it| it.issuer == issuer).map(|it| it.shown));
        accounts.sort_by(|a, b| a.name.cmp(&b.name));
        let provider =
            OidcProvider { issuer, client_id, has_secret: client_secret.is_some(), groups };
        Ok(OidcView { provider: Some(provider), accounts })
    }

    async fn set_oidc(
        &self,
        principal: &Principal,
        request: SetOidc,
    ) -> Result<StoredChanged, ApiError> {
        let groups = request.groups.iter().map(|(group, role)| format!(", {group}={role}"));
        let new = format!("{}{}", request.issuer, String::from_iter(groups));
        let result = set(&*self.cluster()?, request).await;
        let change = AuditChange::to("dashboard enable --oidc".to_owned(), new);
        self.audit_change(&principal.by(), change, &result).await;
        result
    }

    async fn unset_oidc(&self, principal: &Principal) -> Result<StoredChanged, ApiError> {
        let exists = |state: &State| state.stored_info(&Provider::name()).is_some();
        let result = self.cluster()?.write_stored(Provider::name(), None::<&()>, exists).await;
        self.audited(principal, "dashboard enable --oidc none".to_owned(), result).await
    }

    async fn allow_account(
        &self,
        principal: &Principal,
        request: AllowAccount,
    ) -> Result<AccountAllowed, ApiError> {
        let operation = format!("dashboard allow {} {}", request.name, request.subject);
        let result = allow(&*self.cluster()?, principal, request).await;
        let role = result.as_ref().ok().and_then(|allowed| allowed.account.role);
        let change = AuditChange::to(operation, role.map(|it| it.to_string()).unwrap_or_default());
        self.audit_change(&principal.by(), change, &result).await;
        result
    }
}

/// Returns the client for a provider. It trusts the ingress CA, since the provider may run in this cluster.
pub(super) fn client(state: &State, provider: &Provider) -> muster_oidc::Provider {
    muster_oidc::Provider {
        issuer: provider.issuer.clone(),
        client_id: provider.client_id.clone(),
        client_secret: provider.client_secret.clone(),
        authority: local::current(state).map(|authority| authority.pair.chain),
        needs_groups: !provider.groups.is_empty(),
    }
}

async fn set(cluster: &Cluster, request: SetOidc) -> Result<StoredChanged, ApiError> {
    let SetOidc { issuer, client_id, client_secret, groups } = request;
    if client_id.trim().is_empty() {
        return Err(ApiError::user("the client id is empty")
            .hint("register the dashboard at the provider, which then shows the id"));
    }
    let mut new = Provider { issuer, client_id, client_secret, groups, epoch: String::new() };
    let wanted = new.clone();
    let read = move |core: &Core| {
        if let Some(host) = core.view().hosts.values().find(|host| !host.facts.signs_in) {
            return Err(muster_views::too_old(&host.facts.name));
        }
        Ok((client(core.state(), &wanted), Provider::of(core.state())))
    };
    let (client, old) = cluster.core.query(read).await??;
    new.issuer = client.check().await.map_err(|error| {
        ApiError::user(error.to_string()).hint(
            "all hosts must reach ISSUER/.well-known/openid-configuration, and trust its certificate",
        )
    })?;
    if let Some(old) =
        old.as_ref().filter(|it| (&it.issuer, &it.client_id) == (&new.issuer, &new.client_id))
    {
        new.client_secret = new.client_secret.or(old.client_secret.clone());
        new.epoch.clone_from(&old.epoch);
    }
    new.client_secret.take_if(|secret| secret.is_empty());
    let is_changed = old.as_ref() != Some(&new);
    // A new secret changes nobody's rights.
    if old.is_none_or(|old| (old.epoch, old.groups) != (new.epoch.clone(), new.groups.clone())) {
        new.epoch = secret::create();
    }
    cluster.write_stored(Provider::name(), Some(&new), move |_| is_changed).await
}

async fn allow(
    cluster: &Cluster,
    principal: &Principal,
    AllowAccount { name, subject, role }: AllowAccount,
) -> Result<AccountAllowed, ApiError> {
    check_name(&name)?;
    if subject.is_empty() || subject.len() > SUBJECT_MAX || subject.trim() != subject {
        return Err(ApiError::user(format!("invalid subject `{}`", subject.escape_debug()))
            .hint("let the person try to sign in; the page then shows the subject"));
    }
    let added_by = principal.by().who;
    let draft = move |core: &Core| {
        let state = core.state();
        let provider = Provider::of(state).ok_or_else(no_provider)?;
        let known = provider.account(state, &subject).map(|account| account.shown);
        if let Some(other) = known.as_ref().filter(|it| it.name != name && !it.blocked) {
            let other = &other.name;
            return Err(ApiError::user(format!("that account belongs to `{other}`")).hint(
                format!("check the subject, or first run `muster dashboard revoke {other}`"),
            ));
        }
        if known.is_none() && Account::all(state).len() >= ACCOUNTS_MAX {
            return Err(ApiError::user(format!("the cluster already has {ACCOUNTS_MAX} accounts")));
        }
        let operators = state.operators();
        let namesake = operators.values().find(|(_, it)| it.name == name).map(|(_, it)| it.role);
        let earlier = known.as_ref().filter(|it| it.name == name).map(|it| it.role);
        let role = role.or(namesake).or(earlier.unwrap_or(Some(Role::Member)));
        let is_changed = known.is_none_or(|it| it.blocked || it.role != role);
        let shown = AccountView { name, subject, role, added_by, blocked: false };
        Ok((Account::new(&provider.issuer, shown), is_changed))
    };
    let (account, is_changed) = cluster.core.query(draft).await??;
    let stored = cluster.write_stored(account.name(), Some(&account), move |_| is_changed).await?;
    Ok(AccountAllowed { account: account.shown, stored })
}
