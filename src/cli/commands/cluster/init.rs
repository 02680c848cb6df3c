//! `muster cluster init`.

use ipnet::Ipv4Net;

use crate::errors::{CliError, CliResult, Outcome};
use crate::{Context, args};
use muster_api::{InitRequest, Status};
use muster_model::Overlay;

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum OverlayArg {
    Quic,
    Direct,
}

impl From<OverlayArg> for Overlay {
    fn from(overlay: OverlayArg) -> Self {
        match overlay {
            OverlayArg::Quic => Self::Quic,
            OverlayArg::Direct => Self::Direct,
        }
    }
}

/// Create a cluster with this host
#[derive(Debug, clap::Args)]
pub(crate) struct InitArgs {
    /// Name of this host [default: its host name]
    #[arg(long)]
    name: Option<String>,
    /// Address or DNS name where other hosts reach this one; can be repeated [default: that of the default route]
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    advertise: Vec<String>,
    /// Addresses of the cluster's containers and services [default: 10.208.0.0/12]
    #[arg(long, value_name = "NETWORK")]
    pool: Option<Ipv4Net>,
    /// `quic` uses encrypted tunnels; `direct` is unencrypted, for a trusted layer-2 network
    #[arg(long, value_enum, default_value_t = OverlayArg::Quic)]
    overlay: OverlayArg,
    /// Label for placement; can be repeated
    #[arg(long = "label", value_name = "KEY=VALUE", value_parser = args::label)]
    labels: Vec<(String, String)>,
}

pub(crate) async fn run(args: InitArgs, context: &Context) -> CliResult {
    let (advertise, advertise_more) = args::split_advertised(args.advertise);
    let request = InitRequest {
        name: args.name,
        advertise,
        advertise_more,
        pool: args.pool,
        overlay: Some(args.overlay.into()),
        labels: args::labels(args.labels),
    };
    let status = context.client().init(&request).await?;
    report_membership(&status, "created a cluster with this machine", context)?;
    context
        .printer
        .say("to add a host, run `muster access token create` here and `muster cluster join TOKEN` there");
    Ok(Outcome::Done)
}

/// Reports the host and its cluster.
pub(crate) fn report_membership(
    status: &Status,
    what: &str,
    context: &Context,
) -> Result<(), CliError> {
    if context.json {
        return context.printer.json(status);
    }
    let address = status.address.map_or_else(String::new, |address| format!(" at {address}"));
    context.printer.say(&format!("{what} as host `{}`{address}", status.name));
    let cluster = status.cluster.as_deref().unwrap_or("?");
    let alive = crate::ui::show::count(status.hosts_alive as usize, "live host");
    context.printer.detail(&format!("cluster `{cluster}` has {alive}"));
    Ok(())
}
