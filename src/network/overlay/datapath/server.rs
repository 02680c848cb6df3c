//! The main thread of the datapath: starts the workers, and serves one agent after another.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::sync::PoisonError;
use std::thread;
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};

use super::frame::{FRAME_MAX, Frame};
use super::link::ORPHAN_TIMEOUT;
use super::protocol::{Command, Response};
use super::routes::Routes;
use super::worker::{Shared, Worker};
use muster_runtime::detached::{self, readable};
use muster_runtime::messages::{program, receive, send};

/// An id that distributions reserve but do not assign. As `nobody`, the ingress could send it signals.
const UID: u32 = 65_533;
/// Interval between checks for sessions that have timed out, while there are candidates.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the process of the datapath.
///
/// # Errors
///
/// If it cannot start, or the device was deleted.
pub fn run_datapath() -> io::Result<()> {
    let program = program()?;
    let (listener, agent) = detached::init(c"muster-datapath", UID, ORPHAN_TIMEOUT)?;
    serve(agent, Some(&listener), &program)
}

/// Forwards packets for `agent`, and then for those that connect to `listener`.
pub(crate) fn serve(
    mut agent: UnixStream,
    listener: Option<&UnixListener>,
    program: &str,
) -> io::Result<()> {
    let (Command::Start { listen, snapshot }, files) = receive(&agent)? else {
        return Err(ErrorKind::InvalidInput.into());
    };
    let mut shared = Shared::default();
    shared.routes = Routes::restore(snapshot).into();
    let stop = eventfd(0, EventfdFlags::CLOEXEC)?;
    let exit = thread::scope(|scope| {
        let _stops_workers = StopGuard(&stop);
        let own = files.get(2..).filter(|own| own.len() >= 2).ok_or(ErrorKind::InvalidInput)?;
        let (sockets, queues) = own.split_at(own.len() / 2);
        for (socket, queue) in sockets.iter().zip(queues) {
            let (worker, guard) =
                (Worker::new(&shared, socket.as_fd(), queue.as_fd())?, StopGuard(&stop));
            thread::Builder::new().name("queue".to_owned()).spawn_scoped(scope, move || {
                let guard = guard;
                if let Err(error) = worker.run(guard.0.as_fd()) {
                    tracing::warn!(%error, "the TUN device was deleted");
                }
            })?;
        }
        let worker = Worker::new(&shared, sockets[0].as_fd(), queues[0].as_fd())?;
        let mut server = Server {
            shared: &shared,
            worker,
            files: &files,
            stop: stop.as_fd(),
            program,
            listen,
            attached_at: Instant::now(),
        };
        send(&agent, &Response::Done, &[])?;
        loop {
            let served = server.serve_agent(&agent);
            server.detach();
            match (served, listener) {
                (Ok(exit), _) => return io::Result::Ok(exit),
                (Err(_), Some(listener)) if server.await_agent(listener)? => {
                    agent = listener.accept()?.0
                }
                (Err(_), _) => return Ok(Exit::Silent),
            }
        }
    })?;
    drop(files);
    let routes = shared.routes.into_inner().unwrap_or_else(PoisonError::into_inner);
    match exit {
        Exit::HandOver => send(&agent, &Response::Snapshot(routes.into_snapshot()), &[]),
        Exit::Stop => send(&agent, &Response::Done, &[]),
        Exit::Silent => Ok(()),
    }
}

/// Stops all threads when one of them ends or panics.
struct StopGuard<'s>(&'s OwnedFd);

impl Drop for StopGuard<'_> {
    fn drop(&mut self) {
        // Only fails if the counter overflows.
        _ = rustix::io::write(self.0, &1_u64.to_ne_bytes());
    }
}

/// What to tell the agent once the workers have stopped.
enum Exit {
    HandOver,
    Stop,
    Silent,
}

struct Server<'s> {
    shared: &'s Shared,
    /// Handles the packets in frames.
    worker: Worker<'s>,
    /// See [`Command::Start`].
    files: &'s [OwnedFd],
    stop: BorrowedFd<'s>,
    program: &'s str,
    listen: SocketAddr,
    /// When an agent was last attached. One that fails to start does not count.
    attached_at: Instant,
}

impl Server<'_> {
    /// Executes the commands of an agent.
    ///
    /// # Errors
    ///
    /// When the agent disconnects.
    fn serve_agent(&mut self, agent: &UnixStream) -> io::Result<Exit> {
        let (shared, mut frames, mut expiry) = (self.shared, None::<OwnedFd>, None::<Instant>);
        let routes = || shared.routes.write().unwrap_or_else(PoisonError::into_inner);
        let mut buffer = [0; FRAME_MAX];
        loop {
            let third = frames.as_ref().map_or(self.stop, AsFd::as_fd);
            let [must_stop, has_command, has_frame] =
                readable([self.stop, agent.as_fd(), third], expiry)?;
            if must_stop {
                return Ok(Exit::Silent);
            }
            let now = Instant::now();
            if expiry.is_some_and(|at| at <= now) {
                let n_left =
                    shared.routes().peers.iter().filter(|peer| peer.link().expire(now)).count();
                expiry = (n_left > 0).then(|| now + EXPIRY_INTERVAL);
            }
            if has_frame {
                let length = rustix::io::read(third, &mut buffer)?;
                let (frame, packet) =
                    Frame::parse(&mut buffer[..length]).ok_or(ErrorKind::UnexpectedEof)?;
                self.worker.handle_frame(frame, packet);
            }
            if !has_command {
                continue;
            }
            let ((command, mut received), mut files) = (receive(agent)?, Vec::new());
            let response = match command {
                Command::HandOver => return Ok(Exit::HandOver),
                Command::Stop => return Ok(Exit::Stop),
                Command::Start { .. } => Response::Refused,
                Command::Hello => {
                    files.extend(self.files.iter().map(AsFd::as_fd));
                    Response::Hello { program: self.program.to_owned(), listen: self.listen }
                }
                Command::Attach => {
                    frames = received.pop();
                    let copy = frames.as_ref().map(OwnedFd::try_clone).transpose()?;
                    *shared.agent.write().unwrap_or_else(PoisonError::into_inner) = copy;
                    Response::Done
                }
                Command::Configure(config) => {
                    routes().configure(now, config);
                    expiry.get_or_insert(now + EXPIRY_INTERVAL);
                    Response::Done
                }
                Command::AddSession(subnet, keys) => match routes().add_session(subnet, keys) {
                    Some(peer) => {
                        self.worker.ping(peer, &mut peer.link());
                        Response::Done
                    }
                    None => Response::Refused,
                },
                Command::Report => {
                    let routes = shared.routes();
                    let counts =
                        routes.peers.iter().map(|peer| (peer.config.subnet, peer.link().counts));
                    Response::Report(counts.collect())
                }
            };
            send(agent, &response, &files)?;
        }
    }

    fn detach(&mut self) {
        if self.shared.agent.write().unwrap_or_else(PoisonError::into_inner).take().is_some() {
            self.attached_at = Instant::now();
        }
    }

    /// Returns true when the next agent connects. An agent that opens the state without connecting first is an older
    /// version, which is about to bind the port.
    fn await_agent(&self, listener: &UnixListener) -> io::Result<bool> {
        let (lock, deadline) = (self.files[1].as_fd(), self.attached_at + ORPHAN_TIMEOUT);
        detached::clear_events(lock);
        let [must_stop, _, has_agent] =
            readable([self.stop, lock, listener.as_fd()], Some(deadline))?;
        Ok(has_agent && !must_stop && Instant::now() < deadline)
    }
}
