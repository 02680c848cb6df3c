//! HTTPS health checks. Accepts any certificate, because the request goes to an address of this host and contains no
//! secrets.

use std::io::{Read, Write};

use rustls::ClientConnection;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::error_message;
use super::http::{GetRequest, final_status};
use muster_ingress::insecure_tls;

/// Read buffer size: enough for a certificate or the head of a response.
const BUFFER_SIZE: usize = 4096;

/// Returns the HTTP status. Has no timeout; the caller sets one.
pub(super) async fn status(get: &GetRequest) -> Result<u16, String> {
    let config = insecure_tls::config().map_err(|error| error.to_string())?;
    let name = ServerName::IpAddress(get.to.ip().into());
    let mut tls = ClientConnection::new(config, name).map_err(|error| error.to_string())?;
    let mut stream = TcpStream::connect(get.to).await.map_err(|error| error_message(&error))?;
    // Buffered until the handshake is complete.
    tls.writer().write_all(get.text().as_bytes()).map_err(|error| error_message(&error))?;
    let (mut read, mut piece) = (Vec::new(), [0; BUFFER_SIZE]);
    loop {
        let mut out = Vec::new();
        while tls.wants_write() {
            tls.write_tls(&mut out).map_err(|error| error_message(&error))?;
        }
        stream.write_all(&out).await.map_err(|error| error_message(&error))?;
        if let Some(status) = final_status(&read)? {
            return Ok(status);
        }
        let n = stream.read(&mut piece).await.map_err(|error| error_message(&error))?;
        if n == 0 {
            return Err("the connection was closed without a response".to_owned());
        }
        let mut sent = &piece[..n];
        while !sent.is_empty() {
            tls.read_tls(&mut sent).map_err(|error| error_message(&error))?;
            let state = tls.process_new_packets().map_err(|error| error.to_string())?;
            let mut text = vec![0; state.plaintext_bytes_to_read()];
            tls.reader().read_exact(&mut text).map_err(|error| error_message(&error))?;
            read.extend_from_slice(&text);
        }
    }
}
