//! Signs browsers in and out, and connects them to this agent's API with the role of their session.

use std::net::SocketAddr;
use std::sync::Arc;

use async_trait::async_trait;

use super::accounts::Provider;
use super::login;
use super::stored::{self, Session};
use crate::access::audit::AuditChange;
use crate::handle::Agent;
use muster_api::client::{Client, ClientError, Connect, Duplex};
use muster_api::server::OperatorServer;
use muster_api::{ApiError, FinishLogin, LoginProvider, LoginStarted, Principal, SignedIn};
use muster_dashboard::{Sessions, invalid_link, secret};
use muster_model::WallSeconds;
use muster_swarm::Caller;

/// Size of the buffer between the dashboard's server and the API, in bytes.
const BUFFER_SIZE: usize = 64 * 1024;

/// The sessions that the cluster stores.
pub(super) struct StoredSessions {
    agent: Agent,
    /// Limits requests of browsers separately, so that they cannot lock out the command line.
    server: OperatorServer,
}

impl StoredSessions {
    pub(super) fn new(agent: &Agent) -> Self {
        Self {
            agent: agent.clone(),
            server: OperatorServer::new(Arc::new(agent.clone()), &agent.supervisor),
        }
    }

    /// Returns the link of a code, or with `is_token` the session of a token.
    async fn find(&self, secret: &str, is_token: bool) -> Result<Option<Session>, ApiError> {
        let cluster = self.agent.cluster()?;
        let (secret, now) = (secret.to_owned(), cluster.core.now().wall);
        let found =
            cluster.core.query(move |core| Session::find(core.state(), &secret, now)).await?;
        Ok(found.filter(|session| session.from.is_some() == is_token))
    }

    /// Replaces the link or session of `secret`, and writes an audit entry. Returns false if another request came
    /// first.
    async fn replace(
        &self,
        secret: &str,
        new: Option<&Session>,
        caller: Caller,
    ) -> Result<bool, ApiError> {
        let cluster = self.agent.cluster()?;
        let name = stored::name(stored::slot_of(secret));
        let (secret, now) = (secret.to_owned(), cluster.core.now().wall);
        let is_there = move |state: &_| Session::find(state, &secret, now).is_some();
        let result = cluster.write_stored(name, new, is_there).await;
        if !result.as_ref().is_ok_and(|written| !written.changed) {
            let what = if new.is_some() { "dashboard sign-in" } else { "dashboard sign-out" };
            let changed = AuditChange::of(what.to_owned());
            self.agent.audit_change(&Principal::Operator(caller).by(), changed, &result).await;
        }
        Ok(result?.changed)
    }
}

#[async_trait]
impl Sessions for StoredSessions {
    async fn sign_in(&self, code: &str, from: SocketAddr) -> Result<SignedIn, ApiError> {
        let link = self.find(code, false).await?.ok_or_else(invalid_link)?;
        let cluster = self.agent.cluster()?;
        if link.host != cluster.host {
            let request = crate::rpc::calls::UseLink { code: code.to_owned(), browser: from };
            return super::links::forward(&cluster, &link.host, request).await;
        }
        let token = stored::new_secret(stored::slot_of(code));
        let expires = WallSeconds(cluster.core.now().wall.0 + link.session_seconds);
        let hash = secret::hash(&token);
        let session = Session { hash, from: Some(from.ip().to_string()), expires, ..link };
        if !self.replace(code, Some(&session), session.caller(from)).await? {
            return Err(invalid_link());
        }
        Ok(SignedIn { token, expires: expires.0 })
    }

    async fn client(&self, token: &str, from: SocketAddr) -> Result<Option<Client>, ApiError> {
        Ok(self.find(token, true).await?.map(|session| {
            let caller = session.caller(from);
            Client::elsewhere(Arc::new(InProcess { server: self.server.clone(), caller }))
        }))
    }

    async fn sign_out(&self, token: &str, from: SocketAddr) -> Result<(), ApiError> {
        if let Some(session) = self.find(token, true).await? {
            self.replace(token, None, session.caller(from)).await?;
        }
        Ok(())
    }

    async fn provider(&self) -> Result<Option<LoginProvider>, ApiError> {
        let found = self.agent.cluster()?.core.query(|core| Provider::of(core.state())).await?;
        Ok(found.map(|Provider { issuer, .. }| LoginProvider { issuer }))
    }

    async fn start_login(&self, redirect: &str) -> Result<LoginStarted, ApiError> {
        login::start(&*self.agent.cluster()?, redirect).await
    }

    async fn finish_login(
        &self,
        request: FinishLogin,
        redirect: &str,
        from: SocketAddr,
    ) -> Result<SignedIn, ApiError> {
        login::finish(&self.agent, request, redirect, from).await
    }
}

/// Connects to the API of this agent.
#[derive(Debug)]
struct InProcess {
    server: OperatorServer,
    caller: Caller,
}

#[async_trait]
impl Connect for InProcess {
    fn agent(&self) -> String {
        "the agent".to_owned()
    }

    async fn connect(&self) -> Result<Box<dyn Duplex>, ClientError> {
        let (ours, theirs) = tokio::io::duplex(BUFFER_SIZE);
        self.server.answer(self.caller.clone(), theirs);
        Ok(Box::new(ours))
    }

    fn end(&self) -> Option<ClientError> {
        None
    }
}
