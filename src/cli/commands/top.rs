//! `muster top`. Reads data and keys. [`state`] decides what to show, and [`draw`] draws it.

mod draw;
mod state;

use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::Duration;

use futures_util::future::join_all;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event::{self, Event, KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use tokio::time::sleep;

use self::state::{Key, Snapshot, State};
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome, if_found};
use crate::ui::printer;
use muster_api::client::ClientError;
use muster_model::AppName;

/// Polling interval. Hosts do not measure more often.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const KEY_POLL_INTERVAL: Duration = Duration::from_millis(40);

/// Watch services, replicas and hosts on the whole screen
///
/// Shows every app, or one with `-p` or `-f`. 100 % CPU is one core. Keys: arrows select a row and
/// the column to sort by, `r` reverses the order, Enter shows the replicas of a service, `/`
/// filters, Escape goes back, `q` quits.
#[derive(Debug, clap::Args)]
pub(crate) struct TopArgs {
    #[command(flatten)]
    project: ProjectArgs,
}

pub(crate) async fn run(args: TopArgs, global: ProjectArgs, context: &Context) -> CliResult {
    if context.json || context.quiet() {
        return Err(CliError::user("`muster top` has no machine-readable output")
            .hint("use `muster stats --json`"));
    }
    if printer::stdout_width().is_none() || !io::stdin().is_terminal() {
        return Err(CliError::user("`muster top` needs a terminal")
            .hint("use `muster stats --no-stream` to print the usage once"));
    }
    let project = global.merge(args.project);
    let is_named = project != ProjectArgs::default();
    let app = is_named.then(|| load::app_name(&project)).transpose()?;
    // Errors of the first request are printed before the screen changes.
    let mut state = State::new(printer::stdout_has_colours());
    state.update(fetch(app.as_ref(), context).await?);
    let mut terminal = ratatui::try_init()?;
    let result = watch(&mut terminal, &mut state, app.as_ref(), context).await;
    ratatui::restore();
    result.map(|()| Outcome::Done).map_err(CliError::from)
}

/// Draws until the user quits.
async fn watch(
    terminal: &mut DefaultTerminal,
    state: &mut State,
    app: Option<&AppName>,
    context: &Context,
) -> io::Result<()> {
    loop {
        let mut next = pin!(async {
            sleep(POLL_INTERVAL).await;
            fetch(app, context).await
        });
        loop {
            terminal.draw(|frame| draw::render(frame, state))?;
            // Both are cancel-safe: the next iteration continues the request.
            let seen = tokio::select! {
                seen = &mut next => Some(seen),
                () = sleep(KEY_POLL_INTERVAL) => None,
            };
            if let Some(seen) = seen {
                match seen {
                    Ok(seen) => state.update(seen),
                    Err(error) => state.set_error(error.to_string()),
                }
                break;
            }
            while event::poll(Duration::ZERO)? {
                if to_key(&event::read()?).is_some_and(|key| !state.handle(key)) {
                    return Ok(());
                }
            }
        }
    }
}

/// Requests the current data.
async fn fetch(app: Option<&AppName>, context: &Context) -> Result<Snapshot, ClientError> {
    let client = context.client();
    let (apps, nodes) = tokio::try_join!(client.apps(), client.visible_nodes())?;
    let wanted = apps.into_iter().map(|app| app.app).filter(|name| app.is_none_or(|a| a == name));
    let stats = join_all(wanted.map(async |app| client.stats(&app).await)).await;
    // An app may have been removed in the meantime.
    let stats = stats.into_iter().filter_map(|response| if_found(response).transpose());
    let stats = stats.collect::<Result<Vec<_>, _>>()?;
    Ok(Snapshot { stats, nodes })
}

/// Converts a terminal event to a key.
fn to_key(event: &Event) -> Option<Key> {
    let Event::Key(KeyEvent { code, modifiers, kind, .. }) = event else { return None };
    if *kind == KeyEventKind::Release {
        return None;
    }
    if modifiers.contains(KeyModifiers::CONTROL) {
        return (*code == KeyCode::Char('c')).then_some(Key::Quit);
    }
    match code {
        KeyCode::Up => Some(Key::Up),
        KeyCode::Down => Some(Key::Down),
        KeyCode::Left => Some(Key::Left),
        KeyCode::Right => Some(Key::Right),
        KeyCode::PageUp => Some(Key::PageUp),
        KeyCode::PageDown => Some(Key::PageDown),
        KeyCode::Enter => Some(Key::Enter),
        KeyCode::Esc => Some(Key::Escape),
        KeyCode::Backspace => Some(Key::Backspace),
        KeyCode::Char(letter) => Some(Key::Char(*letter)),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
