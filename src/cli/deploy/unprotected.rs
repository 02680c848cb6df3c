//! The line after the first `up` of an app with data that says what the cluster lacks. The dashboard shows the same in
//! `parts/protection.js`.

use std::time::Duration;

use super::data_mounts::may_hold_data;
use super::submit;
use crate::Context;
use crate::compose_cli::drop_in::Dialect;
use crate::ui::show;
use muster_api::client::Client;
use muster_api::{Advice, Protect};
use muster_model::{Deployment, MountSource, Revision};

/// Maximum wait for the settings. The app is up, and a host that does not answer must not hold up the command.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Prints what is missing for a new app, if it has data. Says nothing about settings that it cannot read.
pub(crate) async fn report(revision: &Revision, client: &Client, context: &Context) {
    let is_wanted = !context.json && !context.quiet() && context.dialect == Dialect::Muster;
    if !is_wanted || !has_data(revision) {
        return;
    }
    let found = tokio::time::timeout(TIMEOUT, missing(revision, client)).await;
    let missing = found.unwrap_or_default();
    if !missing.is_empty() {
        let all = missing.iter().map(|(what, command)| format!("no {what} (`muster {command}`)"));
        let message = format!("`{}` has data, but {}", revision.app, show::list(all));
        submit::show_advice(&Advice { message, hint: None }, context);
    }
}

fn has_data(revision: &Revision) -> bool {
    let mounts = revision.deployments.values().flat_map(Deployment::mounts);
    mounts.filter(|mount| !mount.read_only).any(|mount| match &mount.source {
        MountSource::Volume { .. } => true,
        MountSource::Bind { path, .. } => may_hold_data(path),
        MountSource::Tmpfs { .. } | MountSource::Anonymous => false,
    })
}

/// Returns what is not set up, each with the command that sets it up.
async fn missing(revision: &Revision, client: &Client) -> Vec<(&'static str, &'static str)> {
    // Members may not list hosts, and can change none of this.
    let Ok(nodes) = client.nodes().await else { return Vec::new() };
    let has_peers = nodes.len() > 1;
    let has_own_rules = !revision.data.choices.is_empty()
        || revision.volumes.values().any(|volume| volume.standby.is_some());
    // An empty request asks for the default copies, so it only changes something while they are off.
    let request = Protect { dry_run: true, ..Protect::default() };
    let (no_backup, no_copy, no_channel, no_address) = tokio::join!(
        async { client.volume_backups().await.is_ok_and(|backups| backups.settings.is_none()) },
        async {
            has_peers && !has_own_rules && client.protect(&request).await.is_ok_and(|it| it.changed)
        },
        async {
            let alerts = client.alerts().await;
            alerts.is_ok_and(|all| all.channels.iter().all(|it| it.kind == "heartbeat"))
        },
        async { has_peers && client.floating_addresses().await.is_ok_and(|all| all.is_empty()) },
    );
    let all = [
        (no_backup, ("backup", "backup set")),
        (no_copy, ("standby copy", "volume protect")),
        (no_channel, ("alert channel", "alert add")),
        (no_address, ("floating address", "network address add")),
    ];
    all.into_iter().filter_map(|(is_missing, item)| is_missing.then_some(item)).collect()
}
