//! Waits until the polling host has handled a request, and the commit runs.

use std::time::{Duration, Instant};

use super::status;
use crate::deploy::follow::{
    Goal, POLL_INTERVAL, RESPONSE_TIMEOUT, Until, follow, follow_current, is_transient,
};
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::{printer, show};
use crate::{Context, args};
use muster_api::client::{Client, ClientError};
use muster_api::{GitAccepted, GitState, GitView, Submitted, short_commit};
use muster_model::AppName;

/// Options of commands that deploy a commit.
#[derive(Debug, clap::Args)]
pub(super) struct WaitArgs {
    /// Do not wait until the commit runs
    #[arg(short, long)]
    pub(super) detach: bool,
    /// Maximum time to wait
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = args::duration)]
    pub(super) timeout: Duration,
}

/// Returns how to check a source later.
pub(super) fn status_hint(app: &AppName) -> String {
    format!("the deployment continues in the background; check with `muster git status {app}`")
}

impl WaitArgs {
    /// Waits unless detached, and reports the result.
    ///
    /// # Errors
    ///
    /// If the commit fails, or the time is over.
    pub(super) async fn until_done(
        &self,
        app: &AppName,
        accepted: GitAccepted,
        context: &Context,
    ) -> CliResult {
        context.set_interrupt_hint(status_hint(app));
        let (client, start) = (context.client(), Instant::now());
        let mut view = client.git_source(app).await?;
        if self.detach {
            context.printer.say(&status_hint(app));
            return context.print_if_json(&view).map(|()| Outcome::Done);
        }
        context.printer.say(&format!("waiting for `{}`, which polls the repository", view.host));
        view = self.until_handled(app, accepted.request, &client).await?;
        if let Some((revision, sequence)) = view.revision.clone().zip(view.sequence)
            && view.drift.is_empty()
            && !view.blocked
        {
            let left = self.timeout.saturating_sub(start.elapsed());
            if is_superseded(&client, app, sequence).await {
                follow_current(context, app, Until::Ready, Some(left)).await?;
            } else {
                let submitted =
                    Submitted { revision, sequence, changed: true, stored: 0, alive: 0 };
                let goal =
                    Goal { app, submitted: &submitted, until: Until::Ready, timeout: Some(left) };
                follow(context, &client, &goal).await?;
            }
            view = client.git_source(app).await?;
        }
        context.print_if_json(&view)?;
        if let Some(error) = &view.error {
            return Err(failure(error));
        }
        if let Some(commit) = view.running_commit.as_deref().map(short_commit) {
            context
                .printer
                .say(&format!("app `{app}` is running commit {commit} of `{}`", view.branch));
        }
        status::print_next_steps(&view, context);
        Ok(Outcome::Done)
    }

    async fn until_handled(
        &self,
        app: &AppName,
        request: u64,
        client: &Client,
    ) -> Result<GitView, CliError> {
        let handled = async || {
            let view = client.git_source(app).await?;
            Ok((view.handled >= request && view.state != GitState::Syncing).then_some(view))
        };
        self.poll(handled).await?.ok_or_else(|| {
            let message =
                format!("app `{app}` is still not deployed after {}", show::elapsed(self.timeout));
            CliError::cluster(message).hint(status_hint(app))
        })
    }

    /// Repeats a request until it has a result. Returns `None` if the time is over.
    pub(super) async fn poll<T>(
        &self,
        request: impl AsyncFn() -> Result<Option<T>, ClientError>,
    ) -> Result<Option<T>, CliError> {
        let (start, mut heard) = (Instant::now(), Instant::now());
        while start.elapsed() < self.timeout {
            match request().await {
                Ok(Some(result)) => return Ok(Some(result)),
                Ok(None) => heard = Instant::now(),
                Err(error) if is_transient(&error) && heard.elapsed() < RESPONSE_TIMEOUT => {}
                Err(error) => return Err(error.into()),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(None)
    }
}

/// Returns true if the app has a later revision, for example after `muster restart`.
async fn is_superseded(client: &Client, app: &AppName, sequence: u64) -> bool {
    client.app(app).await.is_ok_and(|detail| detail.summary.sequence > sequence)
}

/// Returns the error for a text with several lines, such as an excerpt of a Compose file.
pub(super) fn failure(text: &str) -> CliError {
    let lines: Vec<String> = text.lines().map(printer::line).collect();
    let excerpt = format!("{} {}", printer::Paint::Red.on("error:"), lines.join("\n"));
    CliError { kind: Kind::User, complaints: Vec::new(), excerpt: Some(excerpt) }
}
