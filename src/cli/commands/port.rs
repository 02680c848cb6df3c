//! `muster port`.

use super::ps;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show;
use muster_model::{PortMode, PublishedPort};

/// Print the address of a published port
///
/// Ports are published on every host. Those with `mode: host` are only published on hosts with a replica.
#[derive(Debug, clap::Args)]
pub(crate) struct PortArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Protocol of the port
    #[arg(long, value_name = "PROTOCOL", default_value = "tcp")]
    protocol: String,
    /// Number of the replica, for ports with `mode: host`
    #[arg(long, value_name = "NUMBER")]
    index: Option<u32>,
    /// Service name
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Port in the container
    #[arg(value_name = "PORT")]
    port: u16,
}

pub(crate) async fn run(args: PortArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let PortArgs { project, protocol, index, service, port } = args;
    let app = load::app_name(&global.merge(project))?;
    let mut detail = context.client().app(&app).await?;
    ps::retain_services(&mut detail, std::slice::from_ref(&service))?;
    let mut ports = detail.services.iter().flat_map(|service| &service.ports);
    let is_it = |one: &&PublishedPort| one.target == port && one.protocol.as_str() == protocol;
    let Some(found) = ports.find(is_it).cloned() else {
        let all: Vec<_> =
            detail.services.iter().flat_map(|service| service.ports.clone()).collect();
        return Err(CliError::user(format!(
            "service `{service}` does not publish {port}/{protocol}"
        ))
        .hint(format!("its published ports: {}", show::or_dash(&show::ports(&all)))));
    };
    let host = match (found.mode, found.host_ip) {
        (_, Some(ip)) if ip.is_ipv6() => format!("[{ip}]"),
        (_, Some(ip)) => ip.to_string(),
        (PortMode::Ingress, None) => "0.0.0.0".to_owned(),
        (PortMode::Host, None) => {
            let mut replicas = detail.replicas.iter();
            let on =
                replicas.find(|replica| index.is_none_or(|index| replica.replica.index == index));
            let on = on.map(|replica| replica.host.clone()).filter(|host| !host.is_empty());
            on.ok_or_else(|| {
                CliError::user(format!("no matching replica of service `{service}` has a host"))
                    .hint("list them with `muster ps`")
            })?
        }
    };
    if context.json {
        let address = serde_json::json!({ "host": host, "port": found.published });
        return context.finish_with_json(&address);
    }
    context.printer.data(&format!("{host}:{}", found.published))?;
    Ok(Outcome::Done)
}
