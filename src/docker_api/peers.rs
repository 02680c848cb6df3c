//! Reads from the engines of other hosts. The process connects to its agent and names a host. The agent carries the
//! connection to that host's agent, which answers with [`serve`].

use std::io;
use std::time::Duration;

use hyper::{Method, StatusCode};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};

use crate::http::{self, Error, Request, Response};
use crate::paths::Paths;
use crate::query::is_name;
use crate::render::is_replica;
use muster_model::HostId;
use muster_model::catalog::EngineLocation;

const SOCKET: &str = "peers.sock";
/// Pause after a failure to accept, such as a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);

/// Opens the agent's socket.
///
/// # Errors
///
/// If the folder is not writable.
pub fn listen(paths: &Paths) -> io::Result<UnixListener> {
    UnixListener::from_std(paths.bind(SOCKET)?)
}

/// Returns the next connection. Cancel-safe.
pub async fn accept(listener: &UnixListener) -> UnixStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            Err(_) => tokio::time::sleep(ACCEPT_BACKOFF).await,
        }
    }
}

/// Reads the host that a connection is for.
///
/// # Errors
///
/// If the connection ends first.
pub async fn read_host(stream: &mut UnixStream) -> io::Result<HostId> {
    let mut id = vec![0; stream.read_u8().await?.into()];
    stream.read_exact(&mut id).await?;
    Ok(HostId::new(String::from_utf8_lossy(&id)))
}

async fn connect(paths: &Paths, host: &HostId) -> io::Result<UnixStream> {
    let mut stream = UnixStream::connect(paths.folder.join(SOCKET)).await?;
    stream.write_u8(host.as_str().len().try_into().map_err(io::Error::other)?).await?;
    stream.write_all(host.as_str().as_bytes()).await?;
    Ok(stream)
}

/// Reads from the engine of any host.
pub(crate) async fn get(
    paths: &Paths,
    engine: &EngineLocation,
    target: &str,
) -> Result<Response, Error> {
    match engine {
        EngineLocation::Local => http::get(&paths.engine, target).await,
        EngineLocation::Remote(host) => {
            let stream = connect(paths, host).await.map_err(Error::unreachable)?;
            http::send(stream, http::request(Method::GET, target)?).await
        }
        EngineLocation::Unsupported => {
            Err(Error::unreachable("its host runs an older version of muster"))
        }
    }
}

/// Answers another host, which may only read the details, logs and statistics of replicas.
pub async fn serve(paths: Paths, io: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
    http::serve(io, move |request| answer(paths.clone(), request)).await;
}

async fn answer(paths: Paths, request: Request) -> Result<Response, Error> {
    let uri = request.uri().clone();
    let segments: Vec<&str> = http::split_version(uri.path()).1.split('/').collect();
    if let ["", "containers", id, "json" | "logs" | "stats"] = segments[..]
        && is_name(id)
    {
        let details =
            http::json(http::get(&paths.engine, &format!("/containers/{id}/json"))).await?;
        if is_replica(&details["Config"]["Labels"]) {
            return http::get(&paths.engine, &uri.to_string()).await;
        }
    }
    Err(Error::new(StatusCode::FORBIDDEN, "other hosts may only read replicas"))
}
