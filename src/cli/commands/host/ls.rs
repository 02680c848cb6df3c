//! `muster host ls`.

use std::collections::{BTreeMap, BTreeSet};

use crate::Context;
use crate::errors::{CliResult, Outcome};
use crate::ui::show::Column;
use crate::ui::{paths, show};
use muster_api::{Liveness, MachineUsage, Node, Reserved, UsedBytes};
use muster_model::Availability;
use muster_runtime::version::Version;

/// List the hosts of the cluster
///
/// Services reserve CPU and memory with `deploy.resources.reservations`; `--usage` shows what is in use. PATH shows
/// whether the connection from this host is direct or relayed.
/// MUSTER is the version and commit of the agent. Columns that do not fit the terminal are left out; `--json` has all.
#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    /// Show the real CPU, memory and disk usage of each machine instead
    #[arg(long)]
    usage: bool,
}

/// A host in the output of `--usage`.
#[derive(Debug, serde::Serialize)]
struct NodeUsage {
    #[serde(flatten)]
    node: Node,
    /// `None` if unknown.
    usage: Option<MachineUsage>,
}

pub(crate) async fn run(args: LsArgs, context: &Context) -> CliResult {
    let nodes = context.client().nodes().await?;
    if args.usage {
        return show_usage(nodes, context).await;
    }
    // Only few hosts have devices.
    let has_devices = nodes.iter().any(|node| !node.inventory.is_empty());
    let devices = has_devices.then_some(Column::wrapping("DEVICES"));
    let columns = [
        Column::new("NAME"),
        Column::wrapping("STATUS"),
        Column::new("ADDRESS"),
        Column::new("REPLICAS"),
        Column::new("RESERVED CPU").optional(1),
        Column::new("RESERVED MEMORY").optional(1),
        Column::new("PLATFORM").optional(1),
        Column::new("DOCKER").optional(2),
        Column::new("MUSTER").optional(3),
    ];
    let has_labels = nodes.iter().any(|node| !node.labels.is_empty());
    let labels = has_labels.then_some(Column::wrapping("LABELS").optional(1));
    let has_routes = nodes.iter().any(|node| node.route.is_some());
    let routes = has_routes.then_some(Column::wrapping("PATH").optional(4));
    let zones: BTreeSet<&String> = nodes.iter().filter_map(|node| node.zone.as_ref()).collect();
    let has_zones = zones.len() > 1;
    let zones = has_zones.then_some(Column::new("ZONE").optional(4));
    let more = [routes, zones, labels, devices].into_iter().flatten();
    let columns: Vec<Column<'_>> = columns.into_iter().chain(more).collect();
    let row = |node: &Node| {
        let mut row = row(node);
        row.extend(has_routes.then(|| node.route.as_ref().map_or("-".to_owned(), paths::route)));
        row.extend(has_zones.then(|| node.zone.clone().unwrap_or("-".to_owned())));
        row.extend(has_labels.then(|| show::or_dash(&show::labels(&node.labels))));
        row.extend(has_devices.then(|| show::or_dash(&inventory(node))));
        row
    };
    context.print_list(&nodes, |one| &one.name, &columns, row)?;
    let own = Version::own();
    if !context.json && nodes.iter().any(|node| node.build().differs_from(&own)) {
        context.printer.say(&format!("this command line is muster {own}"));
    }
    let is_relayed = |node: &Node| node.route.as_ref().is_some_and(|route| route.via.is_some());
    if !context.json && nodes.iter().any(is_relayed) {
        context
            .printer
            .say("run `muster doctor --network` to see what would make all paths direct");
    }
    Ok(Outcome::Done)
}

async fn show_usage(nodes: Vec<Node>, context: &Context) -> CliResult {
    let series = context.client().host_trends(1).await?.series;
    let with_usage = |node: Node| {
        let own =
            series.iter().find(|one| one.name == node.name && node.liveness != Liveness::Dead);
        NodeUsage { usage: own.and_then(|one| one.machine.clone()), node }
    };
    let hosts: Vec<NodeUsage> = nodes.into_iter().map(with_usage).collect();
    let mut columns = Vec::from(["NAME", "STATUS", "CPU", "MEMORY"].map(Column::new));
    columns.push(Column::wrapping("DISKS"));
    context.print_list(&hosts, |one| &one.node.name, &columns, usage_row)?;
    Ok(Outcome::Done)
}

fn usage_row(NodeUsage { node, usage }: &NodeUsage) -> Vec<String> {
    let share = |it: &UsedBytes| format!("{:.0}% of {}", it.percent(), show::bytes(it.total));
    let cells = match usage {
        Some(MachineUsage { cpu_percent, memory, disks }) => {
            let disks =
                show::list(disks.iter().map(|(path, it)| format!("{} ({path})", share(it))));
            [format!("{cpu_percent:.0}%"), share(memory), show::or_dash(&disks)]
        }
        None => ["unknown"; 3].map(str::to_owned),
    };
    [node.name.clone(), show::liveness(node.liveness).to_owned()].into_iter().chain(cells).collect()
}

/// Formats used and total devices: `1/2 nvidia gpu, 0/1 zigbee`.
fn inventory(node: &Node) -> String {
    let mut kinds: BTreeMap<String, Reserved> = BTreeMap::new();
    for device in &node.inventory.devices {
        let kind = kinds.entry(format!("{} {}", device.driver, device.class)).or_default();
        kind.all += 1;
        kind.reserved += u64::from(device.held_by.is_some());
    }
    kinds.extend(node.inventory.resources.iter().map(|(kind, one)| (kind.clone(), *one)));
    show::list(kinds.iter().map(|(kind, one)| format!("{}/{} {kind}", one.reserved, one.all)))
}

fn row(node: &Node) -> Vec<String> {
    let mut status = show::liveness(node.liveness).to_owned();
    if node.availability == Availability::Drain {
        status += ", drain";
    }
    if node.boot.shutting_down {
        status += if node.liveness == Liveness::Dead { ", shut down" } else { ", shutting down" };
    } else if node.boot.reboot_required {
        status += ", reboot required";
    }
    if node.liveness == Liveness::Alive && node.engine_version.is_empty() {
        status += ", no Docker";
    }
    if node.disk_full {
        status += ", disk full";
    }
    if node.state_disk_failing {
        status += ", cannot write state";
    }
    if !node.state_problems.is_empty() {
        status += ", state problems";
    }
    if !node.ingress_problems.is_empty() {
        status += ", sites unavailable";
    }
    let (reserved, all) = (node.reserved, node.capacity);
    vec![
        format!("{}{}", node.name, if node.this { " *" } else { "" }),
        status,
        node.address.to_string(),
        node.replicas.to_string(),
        format!("{}/{}", show::cpus(reserved.cpu_millis), show::cpus(all.cpu_millis)),
        format!("{}/{}", show::bytes(reserved.memory), show::bytes(all.memory)),
        show::or_dash(&node.platform),
        show::or_dash(&node.engine_version),
        show::or_dash(&node.build().to_string()),
    ]
}
