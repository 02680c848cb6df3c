//! Starts the datapath or takes over the running one, and sends it commands. Every function may block.

use std::fs;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};

use super::datapath::protocol::{Command, Response, Snapshot};
use super::datapath::server;
use super::queues::Queues;
use muster_runtime::detached::{request, spawn, watch_state};
use muster_runtime::messages::program;

const CONTROL_SOCKET: &str = "datapath.sock";
/// Send buffer for frames in bytes, per direction.
const FRAME_BUFFER: usize = 2 << 20;
/// Maximum number of stale packets that a new agent discards.
const STALE_PACKETS_MAX: usize = 20_000;

/// Controls the datapath. By default, it is a thread, which suits programs that embed an agent.
#[derive(Debug, Default)]
pub struct Datapath {
    /// The agent's data directory and `--listen`, if the datapath is a process.
    process: Option<(PathBuf, SocketAddr)>,
    control: Option<UnixStream>,
    /// Whether the running one is another version of muster.
    is_outdated: bool,
    queues: Queues,
}

impl Datapath {
    /// Tells a running datapath that the agent which opens the state will take it over. Keep the result until then.
    pub fn announce(data_dir: &Path) -> Option<UnixStream> {
        UnixStream::connect(data_dir.join(CONTROL_SOCKET)).ok()
    }

    /// Takes over the process of the previous agent, if there is one. It holds the port, so this also returns the
    /// socket of that agent. The caller must have locked the state.
    pub fn resume(data_dir: &Path, listen: SocketAddr) -> (Self, Option<UdpSocket>) {
        let process = Some((data_dir.to_owned(), listen));
        let mut datapath = Self { process, control: Self::announce(data_dir), ..Self::default() };
        let socket = datapath.take_over(listen);
        if socket.is_none() {
            _ = datapath.request(&Command::Stop, &[]);
            datapath.control = None;
        }
        (datapath, socket)
    }

    /// Ends the process, which frees the port and deletes the device. No agent may be attached to it.
    pub fn stop(data_dir: &Path) {
        let mut running = Self { control: Self::announce(data_dir), ..Self::default() };
        // Without a response, it has ended already.
        _ = running.request(&Command::Stop, &[]);
        _ = fs::remove_file(data_dir.join(CONTROL_SOCKET));
    }

    fn take_over(&mut self, wanted: SocketAddr) -> Option<UdpSocket> {
        let (Response::Hello { program: theirs, listen }, mut files) =
            self.request(&Command::Hello, &[]).ok()?
        else {
            return None;
        };
        if listen != wanted || files.len() < 4 {
            return None;
        }
        self.is_outdated = program().ok()? != theirs;
        let mut sockets = files.split_off(2);
        self.queues = Queues { device: sockets.split_off(sockets.len() / 2), sockets };
        let socket = UdpSocket::from(files.swap_remove(0));
        // They belong to connections of the previous agent. The socket does not block.
        (0..STALE_PACKETS_MAX).find(|_| socket.recv(&mut [0]).is_err());
        Some(socket)
    }

    /// Makes sure that a datapath of this version is running. Returns the socket for frames, which it closes on exit.
    pub(super) fn attach(&mut self, agent: &UdpSocket) -> io::Result<OwnedFd> {
        if self.control.is_none() || self.is_outdated {
            self.start(agent)?;
        }
        let (ours, theirs) = rustix::net::socketpair(
            AddressFamily::UNIX,
            SocketType::SEQPACKET,
            SocketFlags::CLOEXEC | SocketFlags::NONBLOCK,
            None,
        )?;
        for end in [&ours, &theirs] {
            // A smaller buffer only drops more packets for older hosts.
            _ = sockopt::set_socket_send_buffer_size_force(end, FRAME_BUFFER);
        }
        self.request(&Command::Attach, &[theirs.as_fd()])?;
        Ok(ours)
    }

    /// Ends a datapath that has failed. The next one gets the same files, but none of its keys.
    pub(super) fn reset(&mut self) {
        _ = self.request(&Command::Stop, &[]);
        self.control = None;
    }

    fn start(&mut self, agent: &UdpSocket) -> io::Result<()> {
        self.queues.ensure(agent)?;
        let spawned = self.process.as_ref().map(|(data_dir, listen)| {
            let watch = watch_state(data_dir)?;
            io::Result::Ok((spawn("datapath", &data_dir.join(CONTROL_SOCKET))?, watch, *listen))
        });
        if let Some(Err(error)) = &spawned {
            tracing::warn!(%error, "cannot start the datapath as a process: traffic will pause when the agent restarts");
        }
        let (control, watch, listen) = match spawned {
            Some(Ok(process)) => process,
            // A thread ends with the agent, and watches nothing.
            Some(Err(_)) | None => {
                (spawn_thread()?, agent.try_clone()?.into(), agent.local_addr()?)
            }
        };
        // The successor is ready, so packets only wait in the kernel for these two commands.
        let snapshot = match self.request(&Command::HandOver, &[]) {
            Ok((Response::Snapshot(snapshot), _)) => snapshot,
            Ok(_) | Err(_) => Snapshot::default(),
        };
        (self.control, self.is_outdated) = (None, false);
        let own = self.queues.sockets.iter().chain(&self.queues.device).map(AsFd::as_fd);
        let files: Vec<_> = [agent.as_fd(), watch.as_fd()].into_iter().chain(own).collect();
        request::<Response>(&control, &Command::Start { listen, snapshot }, &files)?;
        self.control = Some(control);
        Ok(())
    }

    pub(super) fn request(
        &mut self,
        command: &Command,
        files: &[BorrowedFd<'_>],
    ) -> io::Result<(Response, Vec<OwnedFd>)> {
        let control = self.control.take().ok_or(ErrorKind::NotConnected)?;
        let response = request(&control, command, files)?;
        self.control = Some(control);
        Ok(response)
    }
}

fn spawn_thread() -> io::Result<UnixStream> {
    let (ours, theirs) = UnixStream::pair()?;
    std::thread::Builder::new()
        .name("datapath".to_owned())
        .spawn(|| server::serve(theirs, None, ""))?;
    Ok(ours)
}
