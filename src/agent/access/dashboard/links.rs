//! Creates links that sign in a browser, and passes their codes on to the one host that accepts them.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::sessions::StoredSessions;
use super::stored::{self, SESSIONS_PER_USER_MAX, Session, Settings};
use crate::access::operators;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::ingress::certificates::dashboard::older_hosts;
use crate::rpc::calls::UseLink;
use muster_api::{ApiError, Link, LinkRequest, Principal, SignedIn, forbidden};
use muster_dashboard::{Sessions, secret};
use muster_logic::core::Core;
use muster_model::{HostId, Role, WallSeconds};
use muster_views::hosts;

/// Maximum lifetime of a link or session in days.
const DAYS_MAX: u64 = 90;
/// Timeout for the host of a link to store the session on two hosts, and then for the session to arrive here.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Creates a link, and stores it durably on min(2, live) hosts.
pub(super) async fn create(
    cluster: &Cluster,
    principal: &Principal,
    request: LinkRequest,
) -> Result<Link, ApiError> {
    let is_valid = |seconds| (1..=DAYS_MAX * 24 * 3600).contains(seconds);
    if !is_valid(&request.ttl_seconds) || !is_valid(&request.session_seconds) {
        let message = format!("a link or session must last between 1 second and {DAYS_MAX} days");
        return Err(ApiError::user(message));
    }
    let (principal, now) = (principal.clone(), cluster.core.now().wall);
    let drafted = cluster.core.query(move |core| draft(core, &principal, request, now)).await?;
    let (slot, session, url) = drafted?;
    let name = stored::name(&slot);
    let is_free = move |state: &_| Session::at(state, &slot, now).is_none();
    if !cluster.write_stored(name, Some(&session), is_free).await?.changed {
        return Err(
            ApiError::cluster("another link was created at the same time").hint("try again")
        );
    }
    Ok(Link { url, name: session.name, role: session.role })
}

/// Signs in a browser through `host`, the only one that accepts its code.
pub(super) async fn forward(
    cluster: &Cluster,
    host: &HostId,
    request: UseLink,
) -> Result<SignedIn, ApiError> {
    let signed_in = cluster.call(host, &request, SIGN_IN_TIMEOUT).await.map_err(|error| {
        ApiError::from(error).hint("ask for a new link from `muster dashboard link`")
    })?;
    // The browser's next request comes to this host.
    let deadline = Instant::now() + SIGN_IN_TIMEOUT;
    loop {
        let (token, now) = (signed_in.token.clone(), cluster.core.now().wall);
        let is_known = move |core: &Core| Session::find(core.state(), &token, now).is_some();
        if cluster.core.query(is_known).await? || Instant::now() >= deadline {
            return Ok(signed_in);
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl Agent {
    /// Accepts a code that another host has passed on.
    pub(crate) async fn use_link(&self, request: &UseLink) -> Result<SignedIn, ApiError> {
        StoredSessions::new(self).sign_in(&request.code, request.browser).await
    }
}

/// Returns a free slot, its content, and the URL.
fn draft(
    core: &Core,
    principal: &Principal,
    request: LinkRequest,
    now: WallSeconds,
) -> Result<(String, Session, String), ApiError> {
    let LinkRequest { name, role, host, ttl_seconds, session_seconds } = request;
    let Settings { served, epoch } = Settings::of(core.state()).ok_or_else(|| {
        ApiError::user("the hosts do not serve the dashboard").hint(
            "run `muster dashboard enable` first, or open it on this machine with `muster dashboard`",
        )
    })?;
    let (name, role, operators) = session_owner(core, principal, name, role)?;
    let all = Session::all(core.state(), now);
    if all.values().filter(|session| session.name == name).count() >= SESSIONS_PER_USER_MAX {
        return Err(ApiError::user(format!(
            "`{name}` has {SESSIONS_PER_USER_MAX} sessions and links"
        ))
        .hint(format!("end them with `muster dashboard revoke {name}`")));
    }
    let slot = stored::free_slot(core.me(), &all)?;
    let view = core.view();
    let (id, found) = hosts::find(&view, host.as_deref().unwrap_or(core.me().as_str()))?;
    let code = stored::new_secret(&slot);
    let address = SocketAddr::new(found.facts.address.ip(), served.port).to_string();
    // The name may lead to any host, and an older one would refuse the code.
    let site =
        served.names.first().filter(|_| host.is_none() && older_hosts(core.state()).is_empty());
    let authority = site.map_or(address, |site| format!("{site}:{}", served.port));
    let url = format!("https://{authority}/#code={code}");
    let session = Session {
        name,
        role,
        invited_by: principal.by().who,
        operators,
        epoch,
        host: id.clone(),
        hash: secret::hash(&code),
        from: None,
        expires: WallSeconds(now.0 + ttl_seconds),
        session_seconds,
        account: None,
    };
    Ok((slot, session, url))
}

/// Returns the name and role of the session, and the operators that it depends on.
fn session_owner(
    core: &Core,
    principal: &Principal,
    name: Option<String>,
    role: Option<Role>,
) -> Result<(String, Role, Vec<HostId>), ApiError> {
    let known = core.state().operators();
    let (own_name, own_role, own_id) = match principal {
        Principal::Local => ("local", Role::Operator, None),
        Principal::Operator(caller) if known.contains_key(&caller.id) => {
            (caller.name.as_str(), caller.role, Some(caller.id.clone()))
        }
        // Otherwise, a session could renew itself forever.
        Principal::Operator(_) => {
            return Err(forbidden("a browser session cannot create links")
                .hint("run `muster dashboard link` on the command line"));
        }
    };
    let name = name.unwrap_or_else(|| own_name.to_owned());
    operators::check_name(&name)?;
    let namesake = known.iter().find(|(_, (_, operator))| operator.name == name);
    let usual = match namesake {
        _ if name == own_name => own_role,
        Some((_, (_, operator))) => operator.role,
        None => Role::Member,
    };
    let role = role.unwrap_or(usual);
    if own_role != Role::Operator && (name != own_name || role != own_role) {
        return Err(forbidden(format!(
            "permission denied: `{own_name}` has the role `{own_role}`, and can only create links \
             with that name and role"
        ))
        .hint("ask an operator for the link"));
    }
    let operators = own_id.into_iter().chain(namesake.map(|(id, _)| (*id).clone())).collect();
    Ok((name, role, operators))
}
