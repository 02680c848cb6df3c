//! Turns a login at the provider into a session.

use std::net::SocketAddr;

use tokio::sync::Semaphore;

use super::accounts::{Account, Provider, not_allowed};
use super::oidc::{ACCOUNTS_MAX, client};
use super::stored::{self, SESSIONS_PER_USER_MAX, Session, Settings};
use crate::access::audit::AuditChange;
use crate::access::operators::check_name;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    AccountView, ApiError, FinishLogin, LoginStarted, Principal, SignedIn, forbidden,
};
use muster_dashboard::{no_provider, secret};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::WallSeconds;
use muster_oidc::{Identity, Login, OidcError};
use muster_projects::roles::roles_of;
use muster_swarm::Actor;

/// Lifetime of a session. The provider is not asked again until then.
const SESSION_SECONDS: u64 = 12 * 3600;
/// Who has invited a person that signs in through the provider.
const PROVIDER: &str = "oidc";
const OPERATION: &str = "dashboard sign-in --oidc";

/// Limits the requests that anonymous visitors make this host send to the provider.
static REQUESTS: Semaphore = Semaphore::const_new(4);

pub(super) async fn start(cluster: &Cluster, redirect: &str) -> Result<LoginStarted, ApiError> {
    let (_, client) = provider(cluster).await?;
    let _permit = REQUESTS.acquire().await;
    let Login { url, state, verifier } = client.start(redirect).await.map_err(explain)?;
    Ok(LoginStarted { url, state, verifier })
}

pub(super) async fn finish(
    agent: &Agent,
    FinishLogin { code, verifier }: FinishLogin,
    redirect: &str,
    from: SocketAddr,
) -> Result<SignedIn, ApiError> {
    let cluster = agent.cluster()?;
    let result = async {
        let (provider, client) = provider(&cluster).await?;
        let _permit = REQUESTS.acquire().await;
        let identity = client.finish(redirect, code, verifier).await.map_err(explain)?;
        create_session(&cluster, (provider, identity), from).await
    };
    let result = result.await;
    match &result {
        Ok((session, _)) => {
            let by = Principal::Operator(session.caller(from)).by();
            agent.audit_change(&by, AuditChange::of(OPERATION.to_owned()), &result).await;
        }
        Err(error) => {
            let by = Actor { who: PROVIDER.to_owned(), from: from.ip().to_string() };
            agent.audit_denial(&by, OPERATION, error).await;
        }
    }
    result.map(|(session, token)| SignedIn { token, expires: session.expires.0 })
}

async fn provider(cluster: &Cluster) -> Result<(Provider, muster_oidc::Provider), ApiError> {
    let read =
        |core: &Core| Provider::of(core.state()).map(|it| (it.clone(), client(core.state(), &it)));
    cluster.core.query(read).await?.ok_or_else(no_provider)
}

fn explain(error: OidcError) -> ApiError {
    match error {
        OidcError::Refused(_) => forbidden(error.to_string())
            .hint("try again; if that fails, an operator should check the client's id and secret"),
        OidcError::Issuer(_) | OidcError::Discovery(_) => ApiError::cluster(error.to_string())
            .hint("a link from `muster dashboard link` works without it"),
    }
}

/// Returns the session and its token.
async fn create_session(
    cluster: &Cluster,
    (provider, identity): (Provider, Identity),
    from: SocketAddr,
) -> Result<(Session, String), ApiError> {
    let now = cluster.core.now().wall;
    let draft = move |core: &Core| {
        let state = core.state();
        let known = provider.account(state, &identity.subject);
        let role = provider.role(&identity, known.as_ref())?;
        let is_new = known.is_none();
        let account = known.map_or_else(|| new_account(state, &provider, &identity, now), Ok)?;
        let all = Session::all(state, now);
        let (slot, name) = (stored::free_slot(core.me(), &all)?, account.shown.name.clone());
        // A person who is locked out could not end a session.
        let own = Vec::from_iter(all.into_iter().filter(|(_, it)| it.name == name));
        let oldest = own.iter().min_by_key(|(_, it)| it.expires).map(|(slot, _)| slot.clone());
        let oldest = oldest.filter(|_| own.len() >= SESSIONS_PER_USER_MAX);
        let token = stored::new_secret(&slot);
        let session = Session {
            name,
            role,
            invited_by: PROVIDER.to_owned(),
            operators: Vec::new(),
            account: Some(account.stamp(&provider)),
            epoch: Settings::of(state).ok_or_else(no_provider)?.epoch,
            host: core.me().clone(),
            hash: secret::hash(&token),
            from: Some(from.ip().to_string()),
            expires: WallSeconds(now.0 + SESSION_SECONDS),
            session_seconds: SESSION_SECONDS,
        };
        Ok::<_, ApiError>((is_new.then_some(account), oldest, session, token))
    };
    let (account, oldest, session, token) = cluster.core.query(draft).await??;
    let collision =
        || ApiError::cluster("somebody else signed in at the same time").hint("try again");
    if let Some(account) = account {
        let (name, person) = (account.name(), account.shown.name.clone());
        let is_free = move |state: &State| {
            state.stored_info(&name).is_none() && !is_taken(state, &person, now)
        };
        if !cluster.write_stored(account.name(), Some(&account), is_free).await?.changed {
            return Err(collision());
        }
    }
    if let Some(slot) = oldest {
        cluster.write_stored(stored::name(&slot), None::<&()>, |_| true).await?;
    }
    let slot = stored::slot_of(&token).to_owned();
    let name = stored::name(&slot);
    let is_free = move |state: &State| Session::at(state, &slot, now).is_none();
    match cluster.write_stored(name, Some(&session), is_free).await?.changed {
        true => Ok((session, token)),
        false => Err(collision()),
    }
}

/// Returns the account for a member of a group. People choose their names at the provider, so the account only gets an
/// unused name.
fn new_account(
    state: &State,
    provider: &Provider,
    identity: &Identity,
    now: WallSeconds,
) -> Result<Account, ApiError> {
    let name = identity.username.clone().filter(|name| check_name(name).is_ok());
    let name = name.ok_or_else(|| not_allowed(identity, "has no usable `preferred_username`"))?;
    if is_taken(state, &name, now) {
        return Err(not_allowed(
            identity,
            &format!("is called `{name}`, which is already in use here"),
        ));
    }
    if Account::all(state).len() >= ACCOUNTS_MAX {
        return Err(forbidden(format!("the cluster already has {ACCOUNTS_MAX} accounts")));
    }
    let (subject, added_by) = (identity.subject.clone(), PROVIDER.to_owned());
    Ok(Account::new(
        &provider.issuer,
        AccountView { name, subject, role: None, added_by, blocked: false },
    ))
}

fn is_taken(state: &State, name: &str, now: WallSeconds) -> bool {
    let is_same = |other: &str| other.eq_ignore_ascii_case(name);
    is_same(&Actor::local().who)
        || is_same(PROVIDER)
        || state.operators().values().any(|(_, operator)| is_same(&operator.name))
        || !roles_of(state, name).is_empty()
        || Account::all(state).iter().any(|account| is_same(&account.shown.name))
        || Session::all(state, now).values().any(|session| is_same(&session.name))
}
