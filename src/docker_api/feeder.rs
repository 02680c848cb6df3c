//! The agent's end of the control socket. The process first names its binary. Then the agent sends each catalog as a
//! line of JSON, and gets a line with an error, or an empty one.

use std::io;
use std::os::fd::OwnedFd;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::time::timeout;

use crate::paths::{Paths, VARIABLE, binary_id};
use muster_model::catalog::Catalog;

const CONTROL_SOCKET: &str = "control.sock";
/// Allows for the start of the process on a busy host.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts the process when it is needed, and keeps it up to date.
#[derive(Debug)]
pub struct Feeder {
    paths: Paths,
    control: Option<BufReader<UnixStream>>,
    last_sent: Option<Catalog>,
}

impl Feeder {
    /// Connects to the process, if one runs with this binary.
    pub async fn connect(paths: Paths) -> Self {
        Self { control: open(&paths).await.ok(), paths, last_sent: None }
    }

    /// Returns true if the process runs.
    pub fn is_connected(&self) -> bool {
        // The process only writes replies, so a readable socket means that it has exited.
        let read = self.control.as_ref().map(|control| control.get_ref().try_read(&mut [0]));
        matches!(read, Some(Err(error)) if error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Returns once the process serves a catalog.
    ///
    /// # Errors
    ///
    /// If it does not start or respond, or cannot open a socket.
    pub async fn send(&mut self, catalog: Catalog) -> io::Result<()> {
        let is_connected = self.is_connected();
        if is_connected && self.last_sent.as_ref() == Some(&catalog) {
            return Ok(());
        }
        let mut control = match self.control.take().filter(|_| is_connected) {
            Some(control) => control,
            None => self.open_or_start().await?,
        };
        let line = serde_json::to_string(&catalog)? + "\n";
        timeout(RESPONSE_TIMEOUT, control.write_all(line.as_bytes())).await??;
        let error = read_line(&mut control).await?;
        if !error.is_empty() {
            return Err(io::Error::other(error));
        }
        (self.control, self.last_sent) = (Some(control), Some(catalog));
        Ok(())
    }

    async fn open_or_start(&self) -> io::Result<BufReader<UnixStream>> {
        if let Ok(control) = open(&self.paths).await {
            return Ok(control);
        }
        Command::new("/proc/self/exe")
            .arg0("muster")
            .arg("docker-api-proxy")
            .env(VARIABLE, serde_json::to_string(&self.paths)?)
            .stdin(OwnedFd::from(self.paths.bind(CONTROL_SOCKET)?))
            .stdout(Stdio::null())
            .current_dir("/")
            // Signals for the agent must not reach it.
            .process_group(0)
            .spawn()?;
        open(&self.paths).await
    }
}

async fn open(paths: &Paths) -> io::Result<BufReader<UnixStream>> {
    let mut control = BufReader::new(UnixStream::connect(paths.folder.join(CONTROL_SOCKET)).await?);
    match read_line(&mut control).await? == binary_id()? {
        true => Ok(control),
        false => Err(io::Error::other("the process is running a different binary")),
    }
}

async fn read_line(control: &mut BufReader<UnixStream>) -> io::Result<String> {
    timeout(RESPONSE_TIMEOUT, control.lines().next_line())
        .await??
        .ok_or(io::ErrorKind::UnexpectedEof.into())
}
