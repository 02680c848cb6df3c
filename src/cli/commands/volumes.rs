//! `muster volumes`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliResult, Outcome};
use crate::ui::format::{self, Format};
use crate::ui::show::Column;
use crate::ui::{printer, show};
use muster_api::{ReplicaView, edits};
use muster_model::{Deployment, ServiceName, VolumeSpec};

/// List the named volumes of an app
///
/// `HOSTS` shows the hosts that run a service with the volume. To move, protect or remove volumes, or to list those
/// of all apps, use `muster volume`.
#[derive(Debug, clap::Args)]
pub(crate) struct VolumesArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// `table`, `json` for one object per line, or a template such as `{{.Name}}`
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
    format: Format,
    /// Only list volumes of these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// A volume in the output.
#[derive(Debug, Clone, serde::Serialize)]
struct VolumeRow {
    name: String,
    /// Key in the Compose file.
    key: String,
    driver: String,
    external: bool,
    services: Vec<ServiceName>,
    hosts: BTreeSet<String>,
    /// The folder that the volume stands in for.
    #[serde(skip_serializing_if = "Option::is_none")]
    folder: Option<String>,
    #[serde(skip)]
    labels: Vec<String>,
}

pub(crate) async fn run(args: VolumesArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    let revision = client.revision(&app).await?;
    let wanted: Vec<ServiceName> = args.services.iter().map(ServiceName::new).collect();
    if let Some(unknown) = wanted.iter().find(|name| revision.deployment(name).is_none()) {
        return Err(edits::no_service(&revision, unknown.as_str()).into());
    }
    let replicas = client.app(&app).await?.replicas;
    let uses = |deployment: &Deployment, key: &str| deployment.volumes().contains(key);
    let all_of = |(key, volume): (&String, &VolumeSpec)| {
        let users = revision.all_deployments().filter(|(_, deployment)| uses(deployment, key));
        let services: Vec<ServiceName> = users.map(|(name, _)| name.clone()).collect();
        let names = revision.volume_names(key, 0, None).into_iter();
        let mut hosts: BTreeMap<String, BTreeSet<String>> =
            names.map(|name| (name, BTreeSet::new())).collect();
        for ReplicaView { replica, host, .. } in &replicas {
            let Some(deployment) = revision.deployment(&replica.service) else { continue };
            if services.contains(&replica.service) && !host.is_empty() {
                let values = deployment.template_values(&app, replica.index, None);
                let name = values.map_or(Cow::Borrowed(&*volume.name), |v| v.fill(&volume.name));
                hosts.entry(name.into_owned()).or_default().insert(host.clone());
            }
        }
        let labels = volume.labels.iter().map(|(key, value)| format!("{key}={value}"));
        let row = VolumeRow {
            name: String::new(),
            key: key.clone(),
            driver: volume.driver.clone().unwrap_or_else(|| "local".to_owned()),
            external: volume.external,
            hosts: BTreeSet::new(),
            folder: revision.folder_of_volume(key),
            labels: labels.collect(),
            services,
        };
        hosts.into_iter().map(move |(name, hosts)| VolumeRow { name, hosts, ..row.clone() })
    };
    let is_wanted = |row: &VolumeRow| {
        wanted.is_empty() || row.services.iter().any(|service| wanted.contains(service))
    };
    let all: Vec<VolumeRow> = revision.volumes.iter().flat_map(all_of).filter(is_wanted).collect();
    let rows: Vec<format::Row> = all.iter().map(fields).collect();
    if !context.json && !context.quiet() && format::print(&args.format, &rows, context)? {
        return Ok(Outcome::Done);
    }
    let columns = ["DRIVER", "VOLUME NAME", "SERVICES", "HOSTS"].map(Column::new);
    let cells = |row: &VolumeRow| {
        vec![
            row.driver.clone(),
            printer::line(row.folder.as_ref().unwrap_or(&row.name)),
            show::or_dash(&show::list(&row.services)),
            show::or_dash(&show::list(&row.hosts)),
        ]
    };
    context.print_list(&all, |row| &row.name, &columns, cells)?;
    Ok(Outcome::Done)
}

fn fields(row: &VolumeRow) -> format::Row {
    format::row([
        ("Name", row.name.clone().into()),
        ("Driver", row.driver.clone().into()),
        ("Hosts", row.hosts.iter().cloned().collect::<Vec<_>>().join(",").into()),
        ("Labels", row.labels.join(",").into()),
        ("Scope", "local".into()),
        // Docker only has values for these fields in a swarm.
        ("Availability", "N/A".into()),
        ("Group", "N/A".into()),
        ("Links", "N/A".into()),
        ("Mountpoint", "N/A".into()),
        ("Size", "N/A".into()),
        ("Status", "N/A".into()),
    ])
}
