//! Connects to Unix sockets, in code that is also compiled for Windows.

use std::io;
use std::path::Path;

/// Connects to a socket.
#[cfg(unix)]
pub async fn connect(path: &Path) -> io::Result<tokio::net::UnixStream> {
    tokio::net::UnixStream::connect(path).await
}

/// Fails as if the socket did not exist.
#[cfg(windows)]
pub async fn connect(_: &Path) -> io::Result<tokio::io::Empty> {
    Err(io::ErrorKind::NotFound.into())
}
