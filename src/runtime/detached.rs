//! Unprivileged processes that outlive their agent and serve the next one on a control socket. Every function may block.

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::process::{DumpableBehavior, Gid, Signal, Uid, kill_process, set_dumpable_behavior};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::messages::{receive, send};

/// The file that agents of all versions open before they bind their ports.
const STATE_LOCK: &str = "state/lock";
/// Time after which a process that does not respond is killed.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);
const BACKLOG: i32 = 16;

/// Starts a subcommand of the running program, and connects to it once it has called [`init`].
pub fn spawn(subcommand: &str, socket: &Path) -> io::Result<UnixStream> {
    // If it cannot be removed, binding fails.
    _ = fs::remove_file(socket);
    let listener = UnixListener::bind(socket)?;
    fs::set_permissions(socket, Permissions::from_mode(0o600))?;
    let (ready, stdout) = UnixStream::pair()?;
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("muster").arg(subcommand);
    command.stdin(Stdio::from(OwnedFd::from(listener))).stdout(Stdio::from(OwnedFd::from(stdout)));
    // Use a new process group so that Ctrl-C on the agent does not reach the child.
    command.process_group(0).current_dir("/").spawn()?;
    drop(command);
    ready.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    receive::<()>(&ready)?;
    UnixStream::connect(socket)
}

/// Drops the privileges of a process from [`spawn`], which must not have started a thread yet. Returns its control
/// socket, and the connection of the agent that started it.
pub fn init(
    name: &std::ffi::CStr,
    user: u32,
    timeout: Duration,
) -> io::Result<(UnixListener, UnixStream)> {
    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Agents now see the id of this process as their peer, and can kill it if it hangs.
    rustix::net::listen(&listener, BACKLOG)?;
    rustix::thread::set_name(name)?;
    rustix::thread::set_thread_groups(&[])?;
    rustix::thread::set_thread_gid(Gid::from_raw(user))?;
    rustix::thread::set_thread_uid(Uid::from_raw(user))?;
    rustix::thread::set_no_new_privs(true)?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    send(&io::stdout().as_fd().try_clone_to_owned()?.into(), &(), &[])?;
    // The agent may die before it connects.
    let [has_agent] = readable([listener.as_fd()], Some(Instant::now() + timeout))?;
    has_agent.then_some(()).ok_or(ErrorKind::TimedOut)?;
    let (agent, _) = listener.accept()?;
    Ok((listener, agent))
}

/// Sends a command and returns the response. Kills a process that hangs, which frees its ports.
pub fn request<T: DeserializeOwned>(
    control: &UnixStream,
    command: &impl Serialize,
    files: &[BorrowedFd<'_>],
) -> io::Result<(T, Vec<OwnedFd>)> {
    control.set_read_timeout(Some(RESPONSE_TIMEOUT))?;
    control.set_write_timeout(Some(RESPONSE_TIMEOUT))?;
    let response = send(control, command, files).and_then(|()| receive(control));
    if response.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
        // It has not closed the socket, so the id is still its own.
        let process = rustix::net::sockopt::socket_peercred(control)?.pid;
        if process != rustix::process::getpid() {
            let socket = control.peer_addr().ok();
            tracing::warn!(?socket, "a helper process is not responding; killing it");
            kill_process(process, Signal::KILL)?;
            // Returns when its files are being closed.
            _ = receive::<T>(control);
        }
    }
    response
}

/// Returns a non-blocking file that becomes readable when an agent opens the state, or the state is deleted.
pub fn watch_state(data_dir: &Path) -> io::Result<OwnedFd> {
    let watch = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
    // Deleting the file changes its attributes.
    inotify::add_watch(&watch, data_dir.join(STATE_LOCK), WatchFlags::OPEN | WatchFlags::ATTRIB)?;
    Ok(watch)
}

/// Drains the inotify descriptor returned by [`watch_state`].
pub fn clear_events(watch: BorrowedFd<'_>) {
    while rustix::io::read(watch, &mut [0; 4096]).is_ok() {}
}

/// Waits until a file is readable or closed. Returns which are.
pub fn readable<const N: usize>(
    files: [BorrowedFd<'_>; N],
    deadline: Option<Instant>,
) -> io::Result<[bool; N]> {
    let mut files = files.map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
    let timeout = deadline.and_then(|at| Timespec::try_from(at - Instant::now()).ok());
    rustix::io::retry_on_intr(|| poll(&mut files, timeout.as_ref()))?;
    Ok(files.map(|file| !file.revents().is_empty()))
}
