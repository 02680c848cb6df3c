//! `muster volume promote`, the hidden command that does the jobs of both `volume failover` and `volume recover`.

use super::failover::{self, FailoverArgs};
use super::recover::{self, RecoverArgs};
use crate::Context;
use crate::args::ProjectArgs;
use crate::errors::CliResult;

pub(super) async fn run(args: FailoverArgs, project: &ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let Some(found) = recover::find(&args.volume, args.host.clone(), context).await? else {
        return failover::fail_over(args, project, context).await;
    };
    let FailoverArgs { dry_run, yes, wait, volume, host } = args;
    recover::recover(&found, &RecoverArgs { dry_run, yes, wait, volume, host }, context).await
}
