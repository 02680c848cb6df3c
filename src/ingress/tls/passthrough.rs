//! Connections whose TLS a container terminates. They are assigned by the name in the client's first message, which the
//! container gets unchanged.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::task::{Context, Poll};

use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

/// Maximum size of the first message.
const HELLO_MAX: usize = 32 << 10;
const READ_SIZE: usize = 4 << 10;

/// A connection that replays the bytes that were already read from it.
#[derive(Debug)]
pub(crate) struct ReplayStream<T> {
    buffer: Vec<u8>,
    position: usize,
    inner: T,
}

impl<T: AsyncRead + Unpin> ReplayStream<T> {
    /// Reads the client's first message. Returns the name of the server that it asks for.
    pub(crate) async fn read_server_name(mut inner: T) -> io::Result<(Option<String>, Self)> {
        let mut buffer = Vec::with_capacity(READ_SIZE);
        let mut acceptor = Acceptor::default();
        loop {
            let before = buffer.len();
            if before > HELLO_MAX || inner.read_buf(&mut buffer).await? == 0 {
                return Err(ErrorKind::InvalidData.into());
            }
            let mut new = &buffer[before..];
            while !new.is_empty() {
                acceptor.read_tls(&mut new)?;
                let name = match acceptor.accept() {
                    Ok(None) => continue,
                    Ok(Some(hello)) => {
                        hello.client_hello().server_name().map(str::to_ascii_lowercase)
                    }
                    // The usual server sends the alert.
                    Err(_) => None,
                };
                return Ok((name, Self { buffer, position: 0, inner }));
            }
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for ReplayStream<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.position < self.buffer.len() {
            let n = buffer.remaining().min(self.buffer.len() - self.position);
            let at = self.position;
            buffer.put_slice(&self.buffer[at..at + n]);
            self.position += n;
            if self.position == self.buffer.len() {
                (self.buffer, self.position) = (Vec::new(), 0);
            }
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.inner).poll_read(context, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for ReplayStream<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(context, data)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use rustls::ClientConnection;
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Returns the first message of a client that asks for this name.
    fn client_hello_for(name: &str) -> Vec<u8> {
        let config = crate::insecure_tls::config().unwrap();
        let name = name.to_owned().try_into().unwrap();
        let mut client = ClientConnection::new(config, name).unwrap();
        let mut text = Vec::new();
        client.write_tls(&mut text).unwrap();
        text
    }

    #[tokio::test]
    async fn server_name_is_read_without_consuming_data() {
        let text = client_hello_for("db.example");
        let (mut client, server) = tokio::io::duplex(64);
        let sent = text.clone();
        let send = async move {
            client.write_all(&sent).await.unwrap();
            client.write_all(b"more").await.unwrap();
        };
        let read = async {
            let (name, mut again) = ReplayStream::read_server_name(server).await.unwrap();
            let mut all = Vec::new();
            again.read_to_end(&mut all).await.unwrap();
            (name, all)
        };
        let ((), (name, all)) = tokio::join!(send, read);
        assert_eq!(name.as_deref(), Some("db.example"));
        assert_eq!(all, [&text[..], b"more"].concat());
    }

    #[tokio::test]
    async fn garbage_has_no_server_name_and_oversized_hello_is_rejected() {
        let (mut client, server) = tokio::io::duplex(1 << 20);
        client.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        assert_eq!(ReplayStream::read_server_name(server).await.unwrap().0, None);

        let (mut client, server) = tokio::io::duplex(READ_SIZE);
        // Records of a message that claims to be very long.
        let mut record = vec![0; 5 + 1024];
        record[..9].copy_from_slice(&[22, 3, 1, 4, 0, 1, 0, 0xff, 0xff]);
        let send = async {
            while client.write_all(&record).await.is_ok() {
                record[5..9].fill(0);
            }
        };
        let ((), refused) = tokio::join!(send, ReplayStream::read_server_name(server));
        assert!(refused.is_err());
    }
}
