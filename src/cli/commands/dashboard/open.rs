//! Serves the dashboard on this machine, and opens it in a browser.

use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::net::TcpListener;

use crate::Context;
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::show;
use muster_dashboard::local::{LINK_TTL, LocalSession};
use muster_dashboard::{secret, server};
use muster_runtime::supervisor::Supervisor;

/// Interval between checks whether the session has ended.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Serves the dashboard until the session ends or the user interrupts the command. Port 0 selects a free one.
pub(super) async fn run(port: u16, opens: bool, context: &Context) -> CliResult {
    let client = context.client();
    // Report a missing agent or cluster here, and not on the page.
    client.apps().await?;
    let failed = |error: io::Error| {
        CliError::user(format!("cannot listen on port {port}: {error}"))
            .hint("choose another port with `--port`")
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    let (session, code) = LocalSession::new(client);
    let (session, tasks) = (Arc::new(session), Supervisor::new());
    server::serve(listener, None, Arc::<LocalSession>::clone(&session), &tasks);

    let url = format!("http://{address}/#code={code}");
    match context.json {
        true => context.printer.json(&serde_json::json!({ "url": url }))?,
        false => context.printer.data(&url)?,
    }
    let lifetime = show::age(LINK_TTL.as_secs());
    context.printer.say(&format!("the link is valid once, for {lifetime}; press Ctrl-C to stop"));
    if std::env::var_os("SSH_CONNECTION").is_some() {
        let port = address.port();
        context.printer.say(&format!(
            "to reach it from your own machine, run `ssh -L {port}:127.0.0.1:{port} HOST` there"
        ));
    }
    let _redirect = (opens && has_desktop()).then(|| {
        open(&url).inspect_err(|error| {
            context
                .printer
                .warn(&format!("cannot open a browser: {error}; open the link yourself"));
        })
    });

    // Ctrl-C is the normal way to end this command.
    context.is_attached.store(true, Ordering::Relaxed);
    let session_end = async {
        while !session.has_ended() {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::select! {
        () = session_end => context.printer.say("the session has ended"),
        _ = tokio::signal::ctrl_c() => {}
    }
    tasks.stop().await;
    Ok(Outcome::Done)
}

/// Returns true if a browser can be started. It should not run as root.
fn has_desktop() -> bool {
    let has_display =
        ["DISPLAY", "WAYLAND_DISPLAY"].map(std::env::var_os).iter().any(Option::is_some);
    (has_display || !cfg!(target_os = "linux")) && !muster_os::is_root()
}

/// A private file that leads to the link. Deleted when dropped.
struct Redirect(PathBuf);

impl Drop for Redirect {
    fn drop(&mut self) {
        // Its code is no longer valid anyway.
        let _ = std::fs::remove_file(&self.0);
    }
}

/// Opens a link through a file, because other users can read the arguments of a program.
fn open(url: &str) -> io::Result<Redirect> {
    let path = std::env::temp_dir().join(format!("muster-dashboard-{}.html", secret::create()));
    let mut file = muster_os::create_private(&path)?;
    let redirect = Redirect(path);
    write!(file, "<!doctype html><meta http-equiv=\"refresh\" content=\"0; url={url}\">")?;
    // Windows lets nobody read it while it is open.
    drop(file);
    let mut command = tokio::process::Command::new(muster_os::OPENER);
    command.arg(&redirect.0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // The browser must not get the terminal's Ctrl-C.
    muster_os::set_own_group(command.as_std_mut());
    command.spawn()?;
    Ok(redirect)
}
