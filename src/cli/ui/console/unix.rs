//! Terminal modes, standard streams and signals on Linux and macOS.

use std::io;
use std::os::fd::AsFd;

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};
use tokio::fs::File;
use tokio::signal::unix::{Signal, SignalKind, signal};

use muster_model::TerminalSize;

/// The terminal in a changed mode. Restores the previous mode when dropped.
pub(crate) struct Mode {
    original: Termios,
}

impl Mode {
    /// Passes all keys through unchanged.
    pub(crate) fn raw() -> io::Result<Self> {
        Self::change(Termios::make_raw)
    }

    pub(crate) fn no_echo() -> io::Result<Self> {
        Self::change(|mode| mode.local_modes.remove(LocalModes::ECHO))
    }

    fn change(change: impl FnOnce(&mut Termios)) -> io::Result<Self> {
        let original = tcgetattr(io::stdin())?;
        let mut changed = original.clone();
        change(&mut changed);
        let guard = Self { original };
        tcsetattr(io::stdin(), OptionalActions::Now, &changed)?;
        Ok(guard)
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        // Ignore a closed terminal.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.original);
    }
}

/// Returns the size of a terminal, which may be 0.
pub(crate) fn size_of(stream: impl AsFd) -> Option<TerminalSize> {
    tcgetwinsize(stream).ok().map(|size| TerminalSize { columns: size.ws_col, rows: size.ws_row })
}

/// Duplicates a standard stream. Reads and writes block in threads of their own, so that a slow
/// reader does not interrupt the connection's keep-alive.
pub(crate) fn dup_stdio(file: impl AsFd) -> io::Result<File> {
    Ok(File::from_std(file.as_fd().try_clone_to_owned()?.into()))
}

/// Returns standard input, which may be a terminal.
pub(crate) fn input() -> io::Result<File> {
    dup_stdio(io::stdin())
}

/// Returns standard output and standard error, which may be terminals.
pub(crate) fn outputs() -> io::Result<(File, File)> {
    Ok((dup_stdio(io::stdout())?, dup_stdio(io::stderr())?))
}

/// Listens for changes of the terminal's size.
pub(crate) fn resizes() -> io::Result<Signal> {
    signal(SignalKind::window_change())
}

/// The signals that ask a command to stop.
pub(crate) type Interrupts = (Signal, Signal);

pub(crate) fn interrupts() -> io::Result<Interrupts> {
    Ok((signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?))
}

/// Listens for the signals that end an interactive session. The future returns the name of the first.
pub(crate) fn termination() -> io::Result<impl Future<Output = &'static str>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hang_up = signal(SignalKind::hangup())?;
    let mut quit = signal(SignalKind::quit())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => "SIGTERM",
            _ = hang_up.recv() => "SIGHUP",
            _ = quit.recv() => "SIGQUIT",
        }
    })
}
