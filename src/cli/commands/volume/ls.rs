//! `muster volume ls`: asks the cluster and prints the tables. [`rows`] decides what they contain.

mod rows;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;

use self::rows::{Listing, Sources, UnlistedData};
use super::names::DataNames;
use crate::errors::{CliResult, Outcome};
use crate::ui::printer;
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show::{self, Column};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::{ClusterVolumes, Protect};
use muster_model::is_path_name;

/// Maximum wait for the sizes of paths that hosts do not list. The request also measures paths as large as a media library.
const MEASURE_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum wait for the list of backups. A repository that is down must not hold up the command.
const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(context: &Context) -> CliResult {
    let client = context.client();
    let all = client.volumes().await?;
    if context.json {
        context.printer.json(&all)?;
    } else if context.quiet() {
        for view in all.hosts.iter().flat_map(|host| &host.volumes) {
            context.printer.data(&printer::line(&view.volume.name))?;
        }
    } else {
        // Members may not see backups.
        let (names, backups) = tokio::join!(DataNames::load(&client), client.volume_backups());
        let mut unlisted = unlisted_data(&all, &names, &client).await;
        measure(&mut unlisted, &names, &client).await;
        let (backups, now) = (backups.as_ref().ok(), args::now());
        let sources = Sources { all: &all, names: &names, unlisted, backups, snapshots: None, now };
        let mut listing = rows::of(&sources);
        if listing.needs_snapshots
            && let Ok(Ok(stored)) = timeout(REPOSITORY_TIMEOUT, client.snapshots()).await
        {
            listing = rows::of(&Sources { snapshots: Some(&stored), ..sources });
        }
        context.printer.data(&render(&listing, printer::stdout_width()))?;
    }
    warn_unresponsive(&context.printer, &all.silent);
    Ok(Outcome::Done)
}

/// Returns the data that services write to, and that no host lists: paths that muster does not copy, and whatever may be on
/// a silent host.
async fn unlisted_data(
    all: &ClusterVolumes,
    names: &DataNames,
    client: &Client,
) -> BTreeMap<UnlistedData, Option<u64>> {
    let current = all.hosts.iter().flat_map(|host| &host.volumes).filter(|it| it.used_on.is_none());
    let listed = BTreeSet::from_iter(current.map(|view| &view.volume.name));
    let may_exist =
        |name: &str| is_path_name(name) || !all.silent.is_empty() && !name.contains("{{");
    let written = names.0.iter().filter(|data| data.is_writable && may_exist(&data.name));
    let unlisted = Vec::from_iter(written.filter(|data| !listed.contains(&data.name)));
    let apps = BTreeSet::from_iter(unlisted.iter().map(|data| &data.app));
    let details = join_all(apps.into_iter().map(|app| client.app(app))).await;
    let mut found = BTreeMap::new();
    for view in details.iter().flatten().flat_map(|detail| &detail.replicas) {
        let (app, service) = (&view.replica.app, &view.replica.service);
        // A host that has answered would have listed its volumes.
        let has_answered = all.hosts.iter().any(|one| one.host == view.host);
        let own = unlisted.iter().filter(|data| data.app == *app && data.service == *service);
        for data in own.filter(|data| is_path_name(&data.name) || !has_answered) {
            let host = if data.is_on_file_server { "file server" } else { &view.host };
            found.insert(UnlistedData { name: data.name.clone(), host: host.to_owned() }, None);
        }
    }
    found
}

/// Adds the sizes of unlisted paths, if one of them is in a project folder. Only operators may ask for them.
async fn measure(
    paths: &mut BTreeMap<UnlistedData, Option<u64>>,
    names: &DataNames,
    client: &Client,
) {
    let is_in_project = |name: &str| is_path_name(name) && !is_path_name(names.in_file(name));
    if !paths.keys().any(|unlisted| is_in_project(&unlisted.name)) {
        return;
    }
    let request = Protect { dry_run: true, sizes: true, ..Protect::default() };
    let Ok(Ok(plan)) = timeout(MEASURE_TIMEOUT, client.protect(&request)).await else {
        return;
    };
    for set in plan.sets {
        for data in set.data {
            let path = UnlistedData { name: data.name, host: set.host.clone() };
            paths.entry(path).and_modify(|size| *size = data.size);
        }
    }
}

fn render(listing: &Listing, width: Option<u16>) -> String {
    let Listing { data, notes, local_copies, others, .. } = listing;
    let [host, size] = ["HOST", "SIZE"].map(Column::new);
    let [app, standby, backup] = ["APP", "STANDBY COPY", "BACKUP"].map(Column::wrapping);
    let columns = [app, Column::new("VOLUME"), host, size, standby, backup];
    let mut parts = vec![show::table(&columns, data, width)];
    if !notes.is_empty() {
        let width = width.map_or(usize::MAX, usize::from);
        let wrap = |note: &String| show::wrap_text(&printer::line(note), "", "  ", width);
        parts.push(String::from_iter(notes.iter().map(wrap)).trim_end().to_owned());
    }
    let columns = [Column::new("LOCAL COPY"), host, size.optional(1), Column::wrapping("REASON")];
    parts.extend(show::table_if_any(&columns, local_copies.iter().cloned(), width));
    let columns = [Column::new("OTHER VOLUME"), host, size, Column::wrapping("STATE")];
    parts.extend(show::table_if_any(&columns, others.iter().cloned(), width));
    parts.join("\n\n")
}
