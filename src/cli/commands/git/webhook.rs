//! `muster git webhook`.

use crate::Context;
use crate::deploy::stored;
use crate::errors::{CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::{self, Column};
use muster_api::{RepositoryUrl, WebhookRequest, WebhookView};

/// Let a Git server report pushes, so that they are deployed at once
///
/// Works with GitHub, GitLab, Bitbucket, Gitea and Forgejo. A webhook only makes the cluster poll the repository.
#[derive(Debug, clap::Args)]
pub(super) struct WebhookArgs {
    #[command(subcommand)]
    command: WebhookCommand,
}

#[derive(Debug, clap::Subcommand)]
enum WebhookCommand {
    /// Create a webhook, and print its address and secret
    Create {
        /// The repository, as in `muster git ls`
        url: String,
        /// TCP port on which every host receives it
        #[arg(long, default_value_t = 7402)]
        port: u16,
    },
    /// List the webhooks, and when each was last received
    Ls,
    /// Remove the webhook of a repository; polling continues
    Rm {
        /// The repository
        url: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

pub(super) async fn run(args: WebhookArgs, context: &Context) -> CliResult {
    let client = context.client();
    match args.command {
        WebhookCommand::Create { url, port } => {
            let new = client.create_webhook(&WebhookRequest { url, port }).await?;
            stored::report(new.stored, "the webhook is stored", context);
            if context.json {
                return context.finish_with_json(&new);
            }
            context.printer.data(&format!("address  {}", new.webhook.endpoint))?;
            context.printer.data(&format!("secret   {}", new.secret))?;
            context.printer.say("add both as a push webhook in the repository's settings; the secret is not shown again");
            explain_address(context).await;
            Ok(Outcome::Done)
        }
        WebhookCommand::Ls => {
            let all = client.webhooks().await?;
            let columns = ["REPOSITORY", "ADDRESS", "RECEIVED"].map(Column::new);
            context.print_list(&all, |hook| &hook.url, &columns, row)?;
            if all.is_empty() {
                context.printer.say("no webhooks; create one with `muster git webhook create URL`");
            } else if !context.json {
                explain_address(context).await;
            }
            Ok(Outcome::Done)
        }
        WebhookCommand::Rm { url, dry_run } if dry_run.is_set() => {
            let known = client.webhooks().await?.into_iter().map(|hook| hook.url);
            dry_run::remove("webhook", &url, known, context)
        }
        WebhookCommand::Rm { url, dry_run: _ } => {
            let removed = client.remove_webhook(&RepositoryUrl { url }).await?;
            stored::finish(removed, "the webhook was removed", context)
        }
    }
}

/// Says that the address belongs to one host, unless the cluster has a floating address or no other host.
async fn explain_address(context: &Context) {
    let client = context.client();
    if client.floating_addresses().await.is_ok_and(|all| all.is_empty())
        && client.nodes().await.is_ok_and(|all| all.len() > 1)
    {
        context.printer.say(
            "this is the address of the host that answered; that of any other host works too, while it is up",
        );
        context.printer.say(
            "for an address that survives a host failure, run `muster network address add`, then `muster git \
             webhook ls`",
        );
    }
}

fn row(hook: &WebhookView) -> Vec<String> {
    let received = hook.received.map(show::time).unwrap_or_default();
    vec![hook.url.clone(), hook.endpoint.clone(), show::or_dash(&received)]
}
