//! How an agent controls the ingress: orders over a Unix socket, each with an answer.
//!
//! A message is its length in four bytes, followed by JSON. Sockets and files accompany the length.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use muster_model::{Challenge, KeyPair, Sites};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::report::Report;
pub use crate::deprecated::control::*;

/// Size of the length before a message.
const LENGTH_PREFIX_SIZE: usize = size_of::<u32>();
/// Maximum number of sockets or files per message.
const FILES_MAX: usize = 2;
/// Maximum length of a message. A thousand certificates have about 8 MB.
const MESSAGE_MAX: usize = 256 << 20;
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// An order of the agent.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlCommand {
    /// Accept connections on the two sockets that come with it, for HTTP and for HTTPS.
    Listen,
    /// Stop accepting connections, and return the two sockets. Open connections go on, and the process ends after the
    /// last one.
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
    /// Return when a request needs a service without replicas.
    Await,
}

/// An answer of the ingress.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ControlResponse {
    /// The order was carried out.
    Done,
    /// It was carried out except for the parts with these problems.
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

/// Returns a message with its length.
///
/// # Errors
///
/// If it is too long.
pub fn frame(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let text = serde_json::to_vec(message)?;
    let length = u32::try_from(text.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes()[..], &text].concat())
}

pub(super) fn send(
    mut stream: &UnixStream,
    message: &impl Serialize,
    files: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let message = frame(message)?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !files.is_empty() && !control.push(SendAncillaryMessage::ScmRights(files)) {
        return Err(io::Error::other("too many files for a message"));
    }
    // The receiver gets the files with the first part that it reads.
    let iov = [IoSlice::new(&message[..LENGTH_PREFIX_SIZE])];
    let sent = rustix::net::sendmsg(stream.as_fd(), &iov, &mut control, SendFlags::NOSIGNAL)?;
    stream.write_all(&message[sent..])
}

/// Receives a message with its files.
pub(super) fn receive<T: DeserializeOwned>(
    mut stream: &UnixStream,
) -> io::Result<(T, Vec<OwnedFd>)> {
    let mut length = [0; LENGTH_PREFIX_SIZE];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut iov = [IoSliceMut::new(&mut length)];
    let got =
        rustix::net::recvmsg(stream.as_fd(), &mut iov, &mut control, RecvFlags::CMSG_CLOEXEC)?;
    if got.bytes == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut files = Vec::new();
    for message in control.drain() {
        if let RecvAncillaryMessage::ScmRights(received) = message {
            files.extend(received);
        }
    }
    stream.read_exact(&mut length[got.bytes..])?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MESSAGE_MAX {
        return Err(io::Error::other("a message is too long"));
    }
    let mut text = Vec::new();
    stream.take(length as u64).read_to_end(&mut text)?;
    Ok((serde_json::from_slice(&text)?, files))
}

#[cfg(test)]
mod tests {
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
