//! Creates and removes webhooks, keeps their ports open, and tells the polling hosts about each push.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::watch;

use crate::access::dashboard::{await_port, listen};
use crate::cluster::Cluster;
use crate::errors::not_found;
use crate::handle::Agent;
use muster_api::{ApiError, NewWebhook, StoredChanged, WebhookRequest, WebhookView};
use muster_doctor::Port;
use muster_git::records;
use muster_git::webhooks::{Push, Webhook, listener};
use muster_logic::core::Core;
use muster_logic::state::State;

/// Interval between checks of the stored webhooks, and between attempts to open a port.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Pause after storing pushes. It bounds the writes and polls that a flood of authentic requests can cause.
const PUSH_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn views(core: &Core) -> Vec<WebhookView> {
    Webhook::all(core.state()).iter().map(|hook| view(core, hook)).collect()
}

fn view(core: &Core, hook: &Webhook) -> WebhookView {
    let floating = crate::floating::list(core).into_iter();
    let best =
        floating.min_by_key(|it| (it.settings.hosts.len() == 1, it.settings.address.is_ipv6()));
    hook.view(core.state(), best.map_or(core.facts().address.ip(), |it| it.settings.address))
}

pub(super) async fn create(
    cluster: &Cluster,
    WebhookRequest { url, port }: WebhookRequest,
) -> Result<NewWebhook, ApiError> {
    let known = |core: &Core| (records::polled(core.state()), Webhook::active(core.state()));
    let (polled, active) = cluster.core.query(known).await?;
    if polled.iter().all(|one| one.tracked.source.settings.url != url) {
        let hint = "use a URL from `muster git ls`, or run `muster git add` first";
        return Err(not_found("no app follows this repository".to_owned(), hint));
    }
    if port == 0 {
        return Err(ApiError::user("invalid port `0`").hint("use a port from 1 to 65535"));
    }
    if active.iter().all(|hook| hook.port != port) {
        await_port(port).await?;
    }
    let (name, hook) = (Webhook::stored_name(&url), Webhook::new(url, port));
    let key = name.clone();
    let is_new = move |state: &State| state.stored_info(&key).is_none();
    let stored = cluster.write_stored(name, Some(&hook), is_new).await?;
    if !stored.changed {
        return Err(ApiError::user("the repository already has a webhook")
            .hint("to get a new secret, remove it first with `muster git webhook rm URL`"));
    }
    let secret = hook.secret.clone();
    Ok(NewWebhook {
        webhook: cluster.core.query(move |core| view(core, &hook)).await?,
        secret,
        stored,
    })
}

pub(super) async fn remove(
    agent: &Agent,
    cluster: &Cluster,
    url: &str,
) -> Result<StoredChanged, ApiError> {
    let removed = agent.remove_part(cluster, Webhook::stored_name(url)).await?;
    agent.remove_part(cluster, Push::stored_name(url)).await?;
    let hint = "run `muster git webhook ls` to see all";
    removed
        .changed
        .then_some(removed)
        .ok_or_else(|| not_found("this repository has no webhook".to_owned(), hint))
}

/// Runs until the agent stops, or this host leaves the cluster.
pub(super) async fn run(agent: Agent, cluster: Arc<Cluster>) {
    let pushed = watch::Sender::new(BTreeSet::new());
    let on_push = |hook: &Webhook| pushed.send_modify(|urls| _ = urls.insert(hook.url.clone()));
    let active = async || cluster.core.query(|core| Webhook::active(core.state())).await.ok();
    let receive = async {
        while let Some(hooks) = active().await.filter(|_| !*cluster.removed.borrow()) {
            let ports: BTreeSet<u16> = hooks.iter().map(|hook| hook.port).collect();
            let servers = join_all(ports.into_iter().map(|port| serve(port, &hooks, &on_push)));
            let changed = async {
                while active().await.as_ref() == Some(&hooks) && !*cluster.removed.borrow() {
                    cluster.core.pause(POLL_INTERVAL).await;
                }
            };
            // Dropping the servers closes their ports.
            tokio::select! {
                _ = servers, if !hooks.is_empty() => {}
                () = changed => {}
            }
        }
    };
    tokio::select! {
        () = receive => {}
        () = store_pushes(&agent, &cluster, &pushed) => {}
    }
}

async fn serve(port: u16, hooks: &[Webhook], on_push: &(impl Fn(&Webhook) + Sync)) {
    let hooks: Vec<Webhook> = hooks.iter().filter(|hook| hook.port == port).cloned().collect();
    let mut is_logged = false;
    loop {
        match listen(port) {
            Ok(socket) => {
                _ = tokio::join!(open_firewall(port), listener::serve(socket, &hooks, on_push))
            }
            Err(error) if !is_logged => tracing::warn!(%error, "cannot receive webhooks"),
            Err(_) => {}
        }
        is_logged = true;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn open_firewall(port: u16) {
    for finding in muster_doctor::open_ports(vec![Port::for_webhook(port)]).await {
        // `muster doctor` reports a port that stays closed.
        tracing::info!(result = finding.found, "opening the port for webhooks");
    }
}

async fn store_pushes(agent: &Agent, cluster: &Cluster, pushed: &watch::Sender<BTreeSet<String>>) {
    let mut changes = pushed.subscribe();
    while changes.wait_for(|urls| !urls.is_empty()).await.is_ok() {
        for url in pushed.send_replace(BTreeSet::new()) {
            let (push, hook) = (Push::new(cluster.core.now().wall), Webhook::stored_name(&url));
            let exists = move |state: &State| state.stored_info(&hook).is_some();
            // The next regular poll finds the commit anyway.
            if let Err(error) =
                cluster.write_stored(Push::stored_name(&url), Some(&push), exists).await
            {
                tracing::warn!(%error, url, "cannot store a push");
            }
        }
        agent.git.wake();
        tokio::time::sleep(PUSH_INTERVAL).await;
    }
}
