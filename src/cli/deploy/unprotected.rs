//! What the first `up` of an app with data says: where the data is, what a power cut would cost, and which protection
//! the cluster lacks. The dashboard shows the latter in `parts/protection.js`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::data_mounts::may_hold_data;
use super::submit;
use crate::Context;
use crate::commands::volume::names::{DataNames, MountedData};
use crate::commands::volume::power_cut;
use crate::compose_cli::drop_in::Dialect;
use crate::ui::show;
use muster_api::client::Client;
use muster_api::{Advice, Protect};
use muster_model::{AppName, Deployment, MountSource, Revision, is_path_name};

/// Maximum wait for the settings. The app is up, and a host that does not answer must not hold up the command.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A kind of protection, and the command that sets it up.
type Protection = (&'static str, &'static str);

const BACKUP: Protection = ("backup", "backup set");

/// Reports on the data of a new app, if it has any. Says nothing about settings that it cannot read.
pub(crate) async fn report(revision: &Revision, client: &Client, context: &Context) {
    let is_wanted = !context.json && !context.quiet() && context.dialect == Dialect::Muster;
    if !is_wanted || !has_data(revision) {
        return;
    }
    let ask = async { tokio::join!(locate(&revision.app, client), missing(revision, client)) };
    let Ok((places, missing)) = tokio::time::timeout(TIMEOUT, ask).await else { return };
    let note = |message| submit::show_advice(&Advice { message, hint: None }, context);
    places.iter().for_each(|place| context.printer.say(&place.describe()));
    let Some(missing) = missing else { return };
    let uncopied = places.iter().filter(|place| !place.has_standby).map(|place| &place.host);
    let hosts = Vec::from_iter(BTreeSet::from_iter(uncopied));
    if !hosts.is_empty() {
        note(power_cut::without_copy(&revision.app, &hosts, !missing.contains(&BACKUP)));
    }
    if !missing.is_empty() {
        let all = missing.iter().map(|(what, command)| format!("no {what} (`muster {command}`)"));
        note(format!("`{}` has data, but {}", revision.app, show::list(all)));
    }
}

/// Where a volume or folder is.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    in_file: String,
    /// The Docker name or absolute path.
    name: String,
    host: String,
    has_standby: bool,
}

impl Place {
    fn describe(&self) -> String {
        let Self { in_file, name, host, has_standby: _ } = self;
        match is_path_name(name) {
            true if in_file == name => format!("`{name}` is on host `{host}`"),
            true => format!("`{in_file}` is on host `{host}`, at `{name}`"),
            false => format!("`{in_file}` is on host `{host}`, in the Docker volume `{name}`"),
        }
    }
}

/// Returns the data that an app writes to on the disk of a single host.
async fn locate(app: &AppName, client: &Client) -> BTreeSet<Place> {
    // Only the stored revision has the project folder, and the cluster's rules for standby copies.
    let (Ok(revision), Ok(detail)) = tokio::join!(client.revision(app), client.app(app)) else {
        return BTreeSet::new();
    };
    let place = |MountedData { service, name, in_file, standby, .. }| {
        let local = revision.local_data(revision.deployment(&service)?);
        local.iter().find(|data| data.name == name)?;
        let mut replicas = detail.replicas.iter().filter(|it| it.replica.service == service);
        let host = replicas.next().map(|it| it.host.clone()).filter(|host| !host.is_empty())?;
        let is_on_one_host = replicas.all(|other| other.host == host);
        is_on_one_host.then_some(Place { in_file, name, host, has_standby: standby.is_some() })
    };
    let mounted = DataNames::of(&revision).0.into_iter();
    mounted.filter(|data| data.is_writable && !data.is_on_file_server).filter_map(place).collect()
}

fn has_data(revision: &Revision) -> bool {
    let mounts = revision.deployments.values().flat_map(Deployment::mounts);
    mounts.filter(|mount| !mount.read_only).any(|mount| match &mount.source {
        MountSource::Volume { .. } => true,
        MountSource::Bind { path, .. } => may_hold_data(path),
        MountSource::Tmpfs { .. } | MountSource::Anonymous => false,
    })
}

/// Returns what is not set up, or `None` for a member, who may not list hosts and can change none of this.
async fn missing(revision: &Revision, client: &Client) -> Option<Vec<Protection>> {
    let has_peers = client.nodes().await.ok()?.len() > 1;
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
        (no_backup, BACKUP),
        (no_copy, ("standby copy", "volume protect")),
        (no_channel, ("alert channel", "alert add")),
        (no_address, ("floating address", "network address add")),
    ];
    Some(all.into_iter().filter_map(|(is_missing, item)| is_missing.then_some(item)).collect())
}
