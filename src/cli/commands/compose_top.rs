//! `docker-compose top`: the processes in the containers of services. `muster top` does something else.

use super::ps;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliResult, Outcome};
use crate::ui::interactive::{LocalIo, input_channel, interact};
use crate::ui::show::log_name;
use muster_api::ExecRequest;
use muster_model::Hook;

/// Show the processes in containers
#[derive(Debug, clap::Args)]
pub(crate) struct ProcessesArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// Lists the processes from `/proc` if the image has no `ps`.
const LIST_SCRIPT: &str = "ps -ef 2>/dev/null || ps 2>/dev/null || for one in /proc/[0-9]*; do \
                    echo \"${one#/proc/} $(tr '\\0' ' ' <$one/cmdline)\"; done";

pub(crate) async fn run(args: ProcessesArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    context.ignore_json("the output is that of `ps` in each container");
    let client = context.client();
    let mut detail = client.app(&app).await?;
    ps::retain_services(&mut detail, &args.services)?;
    for replica in detail.replicas.iter().filter(|replica| replica.ready) {
        context.printer.data(&log_name(&replica.replica))?;
        let request = ExecRequest {
            app: app.clone(),
            service: replica.replica.service.clone(),
            index: Some(replica.replica.index),
            hook: Hook {
                command: ["sh", "-c", LIST_SCRIPT].map(str::to_owned).to_vec(),
                ..Hook::default()
            },
            terminal: None,
            detach: false,
        };
        let (input_tx, input) = input_channel();
        let output = client.exec(&request, input).await?;
        if interact(LocalIo::OutputOnly, input_tx, output).await? != 0 {
            context.printer.warn("its image has no shell to list the processes with");
        }
        context.printer.data("")?;
    }
    Ok(Outcome::Done)
}
