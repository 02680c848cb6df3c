//! The task that processes incoming messages and requests of other members, operators, and joining hosts.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::decode;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::hosts::admission;
use muster_api::server::OperatorServer;
use muster_logic::core::Event;
use muster_logic::state::quarantine::attempt;
use muster_swarm::{Incoming, Tunnel};

/// Processes incoming data.
pub(crate) struct Inbox {
    /// Answers requests.
    pub(crate) agent: Agent,
    pub(crate) cluster: Arc<Cluster>,
    /// Channel to the overlay network.
    pub(crate) tunnel: mpsc::Sender<Tunnel>,
}

impl Inbox {
    /// Runs until the agent stops.
    pub(crate) async fn run(self, mut incoming: mpsc::Receiver<Incoming>) {
        let calls = OperatorServer::new(Arc::new(self.agent.clone()), &self.cluster.supervisor);
        while let Some(item) = incoming.recv().await {
            match item {
                Incoming::Message { from, address, bytes } => {
                    self.cluster.counters.received.add(bytes.len());
                    // A panic here would disconnect this host from the other hosts.
                    match attempt(|| decode(&bytes)) {
                        Some(Ok(message)) => {
                            let event = Event::Received { from, address, message };
                            self.cluster.core.event(event).await;
                        }
                        failed => {
                            let error = failed.and_then(Result::err);
                            tracing::warn!(%from, ?error, "cannot decode a message");
                        }
                    }
                }
                Incoming::Request { from, bytes, reply } => {
                    let (agent, cluster) = (self.agent.clone(), Arc::clone(&self.cluster));
                    self.cluster.supervisor.spawn_until_stop("answer", async move {
                        let answer = agent.handle_encoded(&cluster, from, &bytes).await;
                        // The requester may have given up.
                        let _ = reply.send(answer);
                    });
                }
                Incoming::Stream { from, header, send, receive } => {
                    self.agent.serve(&self.cluster, from, &header, (send, receive));
                }
                Incoming::Tunnel(tunnel) => {
                    // Without the QUIC overlay, nobody uses tunnels. If the queue is full, the peer tries again.
                    if let Err(refused) = self.tunnel.try_send(tunnel) {
                        refused.into_inner().close();
                    }
                }
                Incoming::Call { caller, stream } => {
                    let (calls, cluster) = (calls.clone(), Arc::clone(&self.cluster));
                    self.cluster.supervisor.spawn_until_stop("call", async move {
                        cluster.await_members().await;
                        calls.answer(caller, stream);
                    });
                }
                Incoming::Enrol { id, address, invitation, reply } => {
                    let (agent, cluster) = (self.agent.clone(), Arc::clone(&self.cluster));
                    self.cluster.supervisor.spawn_until_stop("enrol", async move {
                        let greeting = agent.enrol(&cluster, id, address, invitation).await;
                        // A client that disconnected retries with another token.
                        let _ = reply.send(greeting);
                    });
                }
                Incoming::Removed { by } => {
                    tracing::info!(%by, "a member reports that this host was removed");
                    self.cluster.core.event(Event::Removed(self.cluster.host.clone())).await;
                }
                Incoming::Join { address, hello, reply } => {
                    let (agent, cluster) = (self.agent.clone(), Arc::clone(&self.cluster));
                    self.cluster.supervisor.spawn_until_stop("admit", async move {
                        let welcome = match agent.check_token(&cluster, &hello.host).await {
                            Ok(()) => admission::admit(&cluster, address, hello).await,
                            Err(refused) => Err(refused),
                        };
                        // A client that disconnected retries with another token.
                        let _ = reply.send(welcome);
                    });
                }
            }
        }
    }
}
