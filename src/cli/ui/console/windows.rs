//! Console modes, standard streams and control events on Windows. `unix.rs` describes the items.

use std::io;
use std::os::windows::io::AsHandle;
use std::time::Duration;

use crossterm_winapi::{ConsoleMode, Handle};
use tokio::fs::File;
use tokio::io::{Stderr, Stdin, Stdout};
use tokio::signal::windows::{CtrlBreak, CtrlC, ctrl_break, ctrl_c};

use muster_model::TerminalSize;

// The flags of `SetConsoleMode`, for input and for output.
const PROCESSED_INPUT: u32 = 0x1;
const LINE_INPUT: u32 = 0x2;
const ECHO_INPUT: u32 = 0x4;
const VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;
const DISABLE_NEWLINE_AUTO_RETURN: u32 = 0x8;

/// Windows has no signal for a new size.
const RESIZE_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The changed handles with their previous modes.
pub(crate) struct Mode(Vec<(ConsoleMode, u32)>);

impl Mode {
    pub(crate) fn raw() -> io::Result<Self> {
        let cooked = PROCESSED_INPUT | LINE_INPUT | ECHO_INPUT;
        let output = VIRTUAL_TERMINAL_PROCESSING | DISABLE_NEWLINE_AUTO_RETURN;
        Self(Vec::new())
            .change(Handle::current_in_handle()?, |mode| (mode & !cooked) | VIRTUAL_TERMINAL_INPUT)?
            .change(Handle::current_out_handle()?, |mode| mode | output)
    }

    pub(crate) fn no_echo() -> io::Result<Self> {
        Self(Vec::new()).change(Handle::input_handle()?, |mode| mode & !ECHO_INPUT)
    }

    fn change(mut self, handle: Handle, change: impl FnOnce(u32) -> u32) -> io::Result<Self> {
        let console = ConsoleMode::from(handle);
        let original = console.mode()?;
        console.set_mode(change(original))?;
        self.0.push((console, original));
        Ok(self)
    }
}

impl Drop for Mode {
    fn drop(&mut self) {
        for (console, original) in &self.0 {
            // Ignore a closed console.
            let _ = console.set_mode(*original);
        }
    }
}

pub(crate) fn size_of(stream: impl AsHandle) -> Option<TerminalSize> {
    let (width, height) = terminal_size::terminal_size_of(stream)?;
    Some(TerminalSize { columns: width.0, rows: height.0 })
}

pub(crate) fn dup_stdio(file: impl AsHandle) -> io::Result<File> {
    Ok(File::from_std(file.as_handle().try_clone_to_owned()?.into()))
}

/// Unlike a duplicate, this and [`outputs`] convert between UTF-8 and the encoding of a console.
pub(crate) fn input() -> io::Result<Stdin> {
    Ok(tokio::io::stdin())
}

pub(crate) fn outputs() -> io::Result<(Stdout, Stderr)> {
    Ok((tokio::io::stdout(), tokio::io::stderr()))
}

/// The last size of the console.
pub(crate) struct Resizes(Option<TerminalSize>);

impl Resizes {
    pub(crate) async fn recv(&mut self) -> Option<()> {
        while self.0 == size_of(io::stdout()) {
            tokio::time::sleep(RESIZE_POLL_INTERVAL).await;
        }
        self.0 = size_of(io::stdout());
        Some(())
    }
}

pub(crate) fn resizes() -> io::Result<Resizes> {
    Ok(Resizes(size_of(io::stdout())))
}

pub(crate) type Interrupts = (CtrlC, CtrlBreak);

pub(crate) fn interrupts() -> io::Result<Interrupts> {
    Ok((ctrl_c()?, ctrl_break()?))
}

pub(crate) fn termination() -> io::Result<impl Future<Output = &'static str>> {
    let mut key = ctrl_break()?;
    Ok(async move {
        key.recv().await;
        "Ctrl-Break"
    })
}
