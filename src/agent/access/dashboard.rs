//! The dashboard that agents serve over HTTPS. The cluster stores its settings and sessions, so that they survive
//! restarts and can be revoked from any host.
//!
//! `stored` defines what is stored, `links` creates links, `sessions` signs browsers in, and `server` runs the server.
//! For single sign-on, `oidc` changes the `accounts`, and `login` creates sessions for them.

pub(super) mod accounts;
mod links;
mod login;
mod oidc;
mod server;
mod sessions;
pub(crate) mod stored;

use async_trait::async_trait;

pub(crate) use self::server::{await_port, listen, start};
use self::stored::{Session, Settings};
use super::audit::AuditChange;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::ingress::certificates::local;
use muster_api::{
    ApiError, Dashboard, DashboardSettings, DashboardView, ErrorKind, Link, LinkRequest, Principal,
    SessionView, StoredChanged,
};
use muster_dashboard::secret;
use muster_logic::core::Core;
use muster_model::{StoredKind, StoredName};

#[async_trait]
impl Dashboard for Agent {
    async fn dashboard(&self) -> Result<DashboardView, ApiError> {
        let cluster = self.cluster()?;
        let now = cluster.core.now().wall;
        let read = move |core: &Core| (Settings::of(core.state()), Session::all(core.state(), now));
        let (settings, sessions) = cluster.core.query(read).await?;
        let view = |Session { name, role, invited_by, from, expires, .. }| SessionView {
            name,
            role,
            invited_by,
            from,
            expires: expires.0,
        };
        let mut sessions: Vec<_> = sessions.into_values().map(view).collect();
        sessions.sort_by(|a, b| (&a.name, a.expires).cmp(&(&b.name, b.expires)));
        Ok(DashboardView { settings: settings.map(|settings| settings.served), sessions })
    }

    async fn set_dashboard(
        &self,
        principal: &Principal,
        settings: Option<DashboardSettings>,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let (what, new, result) = match settings {
            Some(settings) => {
                let port = format!("port {}", settings.port);
                ("dashboard enable", port, enable(&cluster, settings).await)
            }
            None => {
                let (name, exists) = (Settings::name(), |state: &_| Settings::of(state).is_some());
                let removed = cluster.write_stored(name, None::<&()>, exists).await;
                ("dashboard disable", String::new(), removed)
            }
        };
        let changed = AuditChange { operation: what.to_owned(), new, ..AuditChange::default() };
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    async fn create_link(
        &self,
        principal: &Principal,
        request: LinkRequest,
    ) -> Result<Link, ApiError> {
        let cluster = self.cluster()?;
        super::tokens::deploy::refuse(&cluster, principal).await?;
        let result = links::create(&cluster, principal, request).await;
        let what = "dashboard link".to_owned();
        match &result {
            Ok(link) => {
                let new = format!("{} as {}", link.name, link.role);
                self.audit_change(&principal.by(), AuditChange::to(what, new), &result).await;
            }
            // The access check records the denial.
            Err(error) if error.kind == ErrorKind::Forbidden => {}
            Err(error) => self.audit_denial(&principal.by(), &what, error).await,
        }
        result
    }

    async fn revoke_sessions(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let result = revoke(&cluster, name).await;
        self.audited(principal, format!("dashboard revoke {name}"), result).await
    }
}

async fn enable(cluster: &Cluster, served: DashboardSettings) -> Result<StoredChanged, ApiError> {
    // The rules for the name of a certificate accept IPv4 addresses, too.
    let is_host = |name: &str| StoredName::new(StoredKind::Certificate, name).is_valid();
    if let Some(name) = served.names.iter().find(|name| !is_host(name) || name.contains('*')) {
        return Err(ApiError::user(format!("invalid host name `{name}`"))
            .hint("use a name such as `cluster.example.org`, without a scheme or port"));
    }
    if served.port == 0 {
        return Err(ApiError::user("invalid port `0`").hint("use a port from 1 to 65535"));
    }
    server::check_unpublished(cluster, served.port).await?;
    let old = cluster.core.query(|core| Settings::of(core.state())).await?;
    if old.as_ref().is_none_or(|old| old.served.port != served.port) {
        server::await_port(served.port).await?;
    }
    local::ensure_authority(cluster, &served.names).await?;
    let epoch = old.map_or_else(secret::create, |old| old.epoch);
    cluster.write_stored(Settings::name(), Some(&Settings { served, epoch }), |_| true).await
}

async fn revoke(cluster: &Cluster, name: &str) -> Result<StoredChanged, ApiError> {
    stored::end_sessions(cluster, name).await?.ok_or_else(|| ApiError {
        kind: ErrorKind::NotFound,
        message: format!("`{name}` has no session, link or active account"),
        hint: Some("run `muster dashboard sessions` to see all of them".to_owned()),
    })
}
