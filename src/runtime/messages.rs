//! Messages between the agent and the processes that outlive it, over a Unix socket. Every function blocks.
//!
//! A message is its length in four bytes, followed by JSON. Sockets and files accompany the length.

use std::io::{self, IoSlice, IoSliceMut, Read, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

/// Size of the length before a message.
const LENGTH_PREFIX_SIZE: usize = size_of::<u32>();
/// Maximum number of sockets or files per message.
const FILES_MAX: usize = 32;
/// Maximum length of a message. A thousand certificates have about 8 MB.
const MESSAGE_MAX: usize = 256 << 20;

/// Identifies the program file of this process. It may be replaced while the process runs.
///
/// # Errors
///
/// If `/proc` is not available.
pub fn program() -> io::Result<String> {
    let file = std::fs::metadata("/proc/self/exe")?;
    Ok(format!("{}:{}:{}:{}", file.dev(), file.ino(), file.mtime(), file.mtime_nsec()))
}

/// Returns a message with its length.
///
/// # Errors
///
/// If it is too long.
pub fn frame(message: &impl Serialize) -> io::Result<Vec<u8>> {
    let text = Zeroizing::new(serde_json::to_vec(message)?);
    let length = u32::try_from(text.len()).map_err(io::Error::other)?;
    Ok([&length.to_be_bytes()[..], &text].concat())
}

/// Sends a message with files.
pub fn send(
    mut stream: &UnixStream,
    message: &impl Serialize,
    files: &[BorrowedFd<'_>],
) -> io::Result<()> {
    let message = Zeroizing::new(frame(message)?);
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
pub fn receive<T: DeserializeOwned>(mut stream: &UnixStream) -> io::Result<(T, Vec<OwnedFd>)> {
    let mut length = [0; LENGTH_PREFIX_SIZE];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(FILES_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let mut iov = [IoSliceMut::new(&mut length)];
    let got = rustix::io::retry_on_intr(|| {
        rustix::net::recvmsg(stream.as_fd(), &mut iov, &mut control, RecvFlags::CMSG_CLOEXEC)
    })?;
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
    let mut text = Zeroizing::new(Vec::with_capacity(length));
    stream.take(length as u64).read_to_end(&mut text)?;
    Ok((serde_json::from_slice(&text)?, files))
}
