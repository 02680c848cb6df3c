//! The sockets that containers mount. A mount refers to the socket, not to its path, so an upgrade passes them on: one
//! byte with one descriptor for each.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::http::{self, Error};
use crate::peers::accept;
use crate::reads::Reader;
use crate::render::{items, text};
use crate::routes;
use crate::store::Store;
use muster_model::DockerSocket;

pub(crate) const SUCCESSION_SOCKET: &str = "handover.sock";
/// A process that takes longer hangs.
const SUCCESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Connections per socket, so that one project cannot starve the others. Dozzle keeps two for each container.
const CONNECTIONS_MAX: usize = 4096;

pub(crate) struct Listeners {
    store: Arc<Store>,
    by_path: BTreeMap<PathBuf, UnixListener>,
    served: BTreeSet<DockerSocket>,
    tasks: JoinSet<()>,
}

impl Listeners {
    /// Takes the sockets of the previous process, if there is one.
    pub(crate) fn take_over(store: Arc<Store>) -> Self {
        let previous = UnixStream::connect(store.paths.folder.join(SUCCESSION_SOCKET)).ok();
        let by_path = std::iter::from_fn(|| receive(previous.as_ref()?)).collect();
        Self { store, by_path, served: BTreeSet::new(), tasks: JoinSet::new() }
    }

    /// Passes all sockets on, and stops accepting connections.
    pub(crate) fn pass_sockets(self, successor: tokio::net::UnixStream) -> io::Result<()> {
        let successor = successor.into_std()?;
        successor.set_nonblocking(false)?;
        for listener in self.by_path.values() {
            let (mut space, files) =
                ([MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))], [listener.as_fd()]);
            let mut control = SendAncillaryBuffer::new(&mut space);
            control.push(SendAncillaryMessage::ScmRights(&files));
            sendmsg(&successor, &[IoSlice::new(&[0])], &mut control, SendFlags::NOSIGNAL)?;
        }
        Ok(())
    }

    /// Serves these sockets too.
    pub(crate) async fn open(&mut self, sockets: &BTreeSet<DockerSocket>) -> io::Result<()> {
        for socket in sockets - &self.served {
            let path = self.store.paths.socket(&socket);
            if !self.by_path.contains_key(&path) {
                let listener = self.create(&socket, &path).await?;
                self.by_path.insert(path.clone(), listener);
            }
            let listener = tokio::net::UnixListener::from_std(self.by_path[&path].try_clone()?)?;
            self.tasks.spawn(serve(
                listener,
                Reader { store: Arc::clone(&self.store), socket: socket.clone() },
            ));
            self.served.insert(socket);
        }
        Ok(())
    }

    /// Creates a socket, and restarts the containers that still have the one of a killed process.
    async fn create(&self, socket: &DockerSocket, path: &Path) -> io::Result<UnixListener> {
        let paths = &self.store.paths;
        let orphans = self.users(path).await.map_err(|error| io::Error::other(error.message))?;
        let (listener, real) = (paths.bind(path)?, fs::metadata(&paths.engine)?);
        if *socket == DockerSocket::Cluster {
            // This socket grants full access to Docker, so copy the real one's owner and mode.
            chown(path, Some(real.uid()), Some(real.gid()))?;
            fs::set_permissions(path, real.permissions())?;
        } else {
            fs::set_permissions(path, Permissions::from_mode(0o666))?;
        }
        for id in orphans {
            let engine = paths.engine.clone();
            tokio::spawn(async move {
                let restart = async {
                    http::call(
                        &engine,
                        http::request(Method::POST, &format!("/containers/{id}/restart"))?,
                    )
                    .await
                };
                let result = restart.await.map(|response| response.status());
                tracing::warn!(
                    id,
                    ?result,
                    "restarted a container that had lost its Docker socket"
                );
            });
        }
        Ok(listener)
    }

    /// Returns true if no running container has one of the sockets.
    pub(crate) async fn are_unused(&self) -> bool {
        self.users(&self.store.paths.folder).await.is_ok_and(|users| users.is_empty())
    }

    /// Returns the ids of the running containers that mount a path, or one below it.
    async fn users(&self, path: &Path) -> Result<Vec<String>, Error> {
        let listed = http::json(http::get(&self.store.paths.engine, "/containers/json")).await?;
        let is_user = |it: &&Value| {
            items(&it["Mounts"]).any(|mount| Path::new(text(&mount["Source"])).starts_with(path))
        };
        Ok(items(&listed).filter(is_user).map(|it| text(&it["Id"]).to_owned()).collect())
    }
}

fn receive(previous: &UnixStream) -> Option<(PathBuf, UnixListener)> {
    previous.set_read_timeout(Some(SUCCESSION_TIMEOUT)).ok()?;
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(previous, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)
        .ok()?;
    let RecvAncillaryMessage::ScmRights(mut files) = control.drain().next()? else { return None };
    let listener = UnixListener::from(files.next()?);
    Some((listener.local_addr().ok()?.as_pathname()?.to_owned(), listener))
}

async fn serve(listener: tokio::net::UnixListener, reader: Reader) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
        let (client, reader) = (accept(&listener).await, reader.clone());
        tokio::spawn(async move {
            http::serve(client, move |request| routes::handle(reader.clone(), request)).await;
            drop(permit);
        });
    }
}
