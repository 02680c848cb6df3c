//! Copies a folder on the same host.

use std::fs::File;
use std::io;
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::path::Path;

use crate::pass::Pass;
use crate::receive::{Progress, receive_from};
use crate::reflink::can_clone;
use crate::send::send;

/// Updates a copy of a folder, with reflinks where possible. Both sides use `link`, a pair of connected sockets: to
/// cancel the copy, shut one down.
///
/// # Errors
///
/// Like [`receive`](crate::receive()).
pub fn copy(
    from: &Path,
    to: &Path,
    pass: Pass,
    progress: &Progress,
    link: (UnixStream, UnixStream),
) -> io::Result<()> {
    let (here, there) = &link;
    let original = can_clone(from, to).then(|| File::open(from)).transpose()?;
    std::thread::scope(|scope| {
        let sender = scope.spawn(move || send(from, pass, here, here));
        let received = receive_from(original, to, pass, (there, there), progress);
        // After an error, the sender may still wait for requests.
        there.shutdown(Shutdown::Both).ok();
        let sent = sender.join().unwrap_or_else(|_| Err(io::Error::other("a thread panicked")));
        received.and(sent)
    })
}
