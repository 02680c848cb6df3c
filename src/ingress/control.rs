//! How an agent controls the ingress: orders over a Unix socket, each with an answer.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use ipnet::Ipv4Net;
use muster_model::{Challenge, KeyPair, Sites};
use serde::{Deserialize, Serialize};

use super::report::Report;
pub use crate::deprecated::control::*;
pub use muster_runtime::messages::frame;
pub(super) use muster_runtime::messages::{receive, send};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An order of the agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlCommand {
    /// Accept connections on the two sockets that come with it, for HTTP and for HTTPS.
    Listen,
    /// Stop accepting connections, and return the two sockets. Open connections go on, and the process ends after the
    /// last connection.
    HandOver,
    /// Serve these routes, and no others.
    Serve(Sites),
    /// Use these certificates, and no others.
    Certify(Vec<KeyPair>),
    /// Answer these challenges, and no others.
    Answer(Vec<Challenge>),
    /// Write requests to the file that comes with it.
    Log,
    /// Return the counters.
    Report,
    /// Return when a request waits for a replica to start.
    Await,
    /// Recognize these hosts among the clients of new connections.
    Hosts(Vec<ClusterHost>),
}

/// The addresses from which a host and its containers connect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterHost {
    /// The host's subnet of the pool.
    pub subnet: Ipv4Net,
    /// The host's own addresses, which also hide its containers from other hosts.
    pub addresses: BTreeSet<IpAddr>,
}

/// An answer of the ingress.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlResponse {
    /// The order was carried out.
    Done,
    /// The command was carried out except for the parts with these problems.
    Partly(Vec<String>),
    /// The counters.
    Report(Report),
}

/// A connection of an agent to the ingress.
#[derive(Debug)]
pub struct Control {
    stream: UnixStream,
}

impl Control {
    /// Connects to a running ingress.
    ///
    /// # Errors
    ///
    /// If none runs.
    pub fn open(socket: &Path) -> io::Result<Self> {
        let stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
        stream.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
        Ok(Self { stream })
    }

    /// Gives an order, and returns the answer with the sockets that come with it.
    ///
    /// # Errors
    ///
    /// If the ingress does not answer.
    pub fn ask(
        &mut self,
        order: &ControlCommand,
        files: &[BorrowedFd<'_>],
    ) -> io::Result<(ControlResponse, Vec<OwnedFd>)> {
        send(&self.stream, order, files)?;
        receive(&self.stream)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::os::fd::AsFd;

    use std::fs::File;

    use super::*;

    #[test]
    fn messages_carry_file_descriptors() {
        let (here, there) = UnixStream::pair().unwrap();
        let file = tempfile::tempfile().unwrap();
        send(&here, &ControlCommand::Log, &[file.as_fd()]).unwrap();
        send(&here, &ControlCommand::Report, &[]).unwrap();
        let (order, mut files): (ControlCommand, _) = receive(&there).unwrap();
        assert_eq!((order, files.len()), (ControlCommand::Log, 1));
        File::from(files.remove(0)).write_all(b"kept").unwrap();
        assert_eq!(file.metadata().unwrap().len(), 4);
        let (order, files): (ControlCommand, _) = receive(&there).unwrap();
        assert_eq!((order, files.len()), (ControlCommand::Report, 0));
        drop(here);
        let end = receive::<ControlCommand>(&there).unwrap_err();
        assert_eq!(end.kind(), io::ErrorKind::UnexpectedEof);
    }
}
