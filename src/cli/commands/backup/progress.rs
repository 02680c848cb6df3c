//! Shows what hosts are doing while they back up or restore volumes.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use indicatif::ProgressBar;

use crate::Context;
use crate::errors::CliError;
use crate::ui::printer::Printer;
use muster_api::HostBackupsView;
use muster_api::client::ClientError;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Waits for the response to a request, and shows the progress of all hosts until then.
pub(crate) async fn with_progress<T>(
    context: &Context,
    request: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, CliError> {
    let client = context.client();
    let (mut request, mut look) = (pin!(request), tokio::time::interval(POLL_INTERVAL));
    let mut shown = BackupProgress { printer: &context.printer, lines: BTreeMap::new() };
    loop {
        // Both branches are cancel-safe: the request is only pinned here.
        tokio::select! {
            result = &mut request => {
                shown.update(&[]);
                return result.map_err(CliError::from);
            }
            _ = look.tick() => {}
        }
        // The request reports errors itself.
        if let Ok(all) = client.volume_backups().await {
            shown.update(&all.hosts);
        }
    }
}

struct BackupProgress<'p> {
    printer: &'p Printer,
    /// Last text by host, with a progress bar on a terminal.
    lines: BTreeMap<String, (String, Option<ProgressBar>)>,
}

impl BackupProgress<'_> {
    fn update(&mut self, hosts: &[HostBackupsView]) {
        let busy = hosts.iter().filter_map(|host| Some((&host.host, host.doing.as_ref()?)));
        let busy: BTreeMap<&String, &String> = busy.collect();
        self.lines.retain(|host, (_, bar)| {
            let keep = busy.contains_key(host);
            if let Some(bar) = bar.as_ref().filter(|_| !keep) {
                bar.finish_and_clear();
            }
            keep
        });
        for (host, activity) in busy {
            let text = format!("{host}: {activity}");
            if self.printer.can_move() {
                let new = || self.printer.bars().add(ProgressBar::new_spinner());
                let (_, bar) = self.lines.entry(host.clone()).or_default();
                let bar = bar.get_or_insert_with(new);
                bar.set_message(self.printer.moving(&text));
                bar.tick();
                continue;
            }
            // Without the percentage, which changes every few seconds.
            let text = text.rsplit_once(": ").filter(|(_, end)| end.ends_with('%'));
            let text =
                text.map_or_else(|| format!("{host}: {activity}"), |(text, _)| text.to_owned());
            let (last_text, _) = self.lines.entry(host.clone()).or_default();
            if *last_text != text {
                self.printer.say(&text);
                *last_text = text;
            }
        }
    }
}
