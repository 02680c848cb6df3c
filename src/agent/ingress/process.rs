//! Starts the process of the ingress, and keeps it up to date. Every function may block.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use rustix::io::Errno;
use rustix::net::{AddressFamily, SocketFlags, SocketType, sockopt};
use tokio::process::Command;

use super::DesiredConfig;
use muster_ingress::control::{Control, ControlCommand, ControlResponse};
use muster_ingress::program;
use muster_ingress::report::Report;
use muster_model::{PortMode, Protocol, PublishedPort, WEB_PORTS};

/// The unprivileged user `nobody`.
const NOBODY: u32 = 65_534;
/// Number of connections that wait until they are accepted.
const BACKLOG: i32 = 4096;
const CONTROL_SOCKET: &str = "ingress.sock";
const LOG: &str = "access.log";
const OLD_LOG: &str = "access.log.1";
/// Size at which a new access log is started. One old one is kept.
const LOG_MAX: u64 = 32 << 20;

#[derive(Debug)]
pub(super) struct Process {
    folder: PathBuf,
    control: Option<Control>,
    is_listening: bool,
    /// The configuration that the process last received.
    last_sent: DesiredConfig,
    /// The problems that the process reported with the certificates, challenges and routes, in this order.
    rejected: [Vec<String>; 3],
}

impl Process {
    /// Creates the control of a process that may already run.
    pub(super) fn new(folder: PathBuf) -> Self {
        let (last_sent, rejected) = Default::default();
        Self { folder, control: None, is_listening: false, last_sent, rejected }
    }

    /// Lets the process serve what is wanted. Returns what does not work.
    ///
    /// # Errors
    ///
    /// If it cannot be started, or does not respond.
    pub(super) fn apply(&mut self, wanted: &DesiredConfig) -> io::Result<Vec<String>> {
        let result = self.try_apply(wanted);
        if result.is_err() {
            self.disconnect();
        }
        result
    }

    /// Resets the connection, so that the next [`Self::apply`] reconnects or starts a new process.
    fn disconnect(&mut self) {
        *self = Self::new(std::mem::take(&mut self.folder));
    }

    fn try_apply(&mut self, wanted: &DesiredConfig) -> io::Result<Vec<String>> {
        let Some(sites) = &wanted.sites else { return Ok(Vec::new()) };
        let blocked =
            wanted.occupied_port.map(|port| format!("port {port} is published by a container"));
        // The dashboard's names need answers to challenges even without a site.
        let is_idle = sites.routes.is_empty() && wanted.challenges.is_empty();
        if is_idle || blocked.is_some() {
            self.stop();
            return Ok(blocked.into_iter().collect());
        }
        if self.control.is_none() {
            self.connect()?;
        }
        if wanted.hosts != self.last_sent.hosts {
            self.request(&ControlCommand::Hosts(wanted.hosts.clone()), &[])?;
        }
        let updates = [
            (wanted.certificates != self.last_sent.certificates)
                .then(|| ControlCommand::Certify(wanted.certificates.clone())),
            (wanted.challenges != self.last_sent.challenges)
                .then(|| ControlCommand::Answer(wanted.challenges.clone())),
            (wanted.sites != self.last_sent.sites).then(|| ControlCommand::Serve(sites.clone())),
        ];
        for (part, order) in updates.into_iter().enumerate() {
            let Some(order) = order else { continue };
            let (answer, _) = self.request(&order, &[])?;
            self.rejected[part] =
                if let ControlResponse::Partly(problems) = answer { problems } else { Vec::new() };
        }
        self.last_sent = wanted.clone();
        let mut problems = self.rejected.concat();
        if !self.is_listening {
            match sockets() {
                Ok(sockets) => self.listen(&sockets)?,
                Err(reason) => problems.push(reason),
            }
        }
        Ok(problems)
    }

    /// Connects to the running process. One of another version of muster passes its sockets to a new process.
    fn connect(&mut self) -> io::Result<()> {
        let path = self.folder.join(CONTROL_SOCKET);
        if let Ok(control) = Control::open(&path) {
            self.control = Some(control);
            let (answer, _) = self.request(&ControlCommand::Report, &[])?;
            let ControlResponse::Report(report) = answer else {
                return Err(ErrorKind::InvalidData.into());
            };
            if report.program == program()? {
                self.is_listening = report.is_listening;
                return Ok(());
            }
            let (_, sockets) = self.request(&ControlCommand::HandOver, &[])?;
            self.start(&path)?;
            return if sockets.is_empty() { Ok(()) } else { self.listen(&sockets) };
        }
        self.start(&path)
    }

    fn start(&mut self, path: &Path) -> io::Result<()> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let orders = UnixListener::bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
        let [program, subcommand] = muster_network::INGRESS_COMMAND;
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0(program)
            .arg(subcommand)
            .stdin(Stdio::from(OwnedFd::from(orders)))
            .stdout(Stdio::null());
        // A signal for the agent is not for the ingress.
        command.process_group(0).current_dir("/");
        if rustix::process::geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command.spawn()?;
        self.control = Some(Control::open(path)?);
        self.is_listening = false;
        self.write_log()
    }

    fn listen(&mut self, sockets: &[OwnedFd]) -> io::Result<()> {
        let sockets: Vec<_> = sockets.iter().map(AsFd::as_fd).collect();
        if let ControlResponse::Partly(problems) =
            self.request(&ControlCommand::Listen, &sockets)?.0
        {
            return Err(io::Error::other(problems.join("; ")));
        }
        self.is_listening = true;
        Ok(())
    }

    /// Returns true unless the process has ended by itself. In that case, also resets the connection.
    pub(super) fn is_alive(&mut self) -> bool {
        let is_alive = self.control.is_none() || self.request(&ControlCommand::Report, &[]).is_ok();
        if !is_alive {
            self.disconnect();
        }
        is_alive
    }

    /// Starts a new access log if the current one is too large.
    pub(super) fn rotate_log(&mut self) -> io::Result<()> {
        let size = fs::metadata(self.folder.join(LOG)).map_or(0, |log| log.len());
        if self.control.is_none() || size < LOG_MAX {
            return Ok(());
        }
        fs::rename(self.folder.join(LOG), self.folder.join(OLD_LOG))?;
        self.write_log()
    }

    fn write_log(&mut self) -> io::Result<()> {
        let log = open_log(&self.folder)?;
        self.request(&ControlCommand::Log, &[log.as_fd()])?;
        Ok(())
    }

    fn request(
        &mut self,
        order: &ControlCommand,
        files: &[std::os::fd::BorrowedFd<'_>],
    ) -> io::Result<(ControlResponse, Vec<OwnedFd>)> {
        let control = self.control.as_mut().ok_or(ErrorKind::NotConnected)?;
        control.ask(order, files)
    }

    /// Ends the process after its last connection.
    pub(super) fn stop(&mut self) {
        let running =
            self.control.take().or_else(|| Control::open(&self.folder.join(CONTROL_SOCKET)).ok());
        self.disconnect();
        if let Some(mut control) = running {
            // Without an answer, the process has ended already.
            _ = control.ask(&ControlCommand::HandOver, &[]);
            _ = fs::remove_file(self.folder.join(CONTROL_SOCKET));
        }
    }
}

/// Opens the access log for appending. Only the agent's user may read it, because URLs can contain tokens.
fn open_log(folder: &Path) -> io::Result<File> {
    // Older versions let everybody read the logs.
    for path in logs(folder).iter().filter(|path| path.exists()) {
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
    }
    File::options().create(true).append(true).mode(0o600).open(folder.join(LOG))
}

/// Returns the counters of the running process, or `None` if there is none.
pub(super) fn report(folder: &Path) -> Option<Report> {
    let (answer, _) =
        Control::open(&folder.join(CONTROL_SOCKET)).ok()?.ask(&ControlCommand::Report, &[]).ok()?;
    if let ControlResponse::Report(report) = answer { Some(report) } else { None }
}

/// Returns the files of the previous and the current access log.
pub(super) fn logs(folder: &Path) -> [PathBuf; 2] {
    [OLD_LOG, LOG].map(|name| folder.join(name))
}

/// Returns the path of the socket for orders.
pub(super) fn control_socket(folder: &Path) -> PathBuf {
    folder.join(CONTROL_SOCKET)
}

/// Opens the sockets for HTTP and HTTPS.
fn sockets() -> Result<Vec<OwnedFd>, String> {
    let open = |port: u16| {
        socket(port).map_err(|error| match muster_network::ports_taken(&[web_port(port)]).pop() {
            Some((_, occupant)) => format!("port {port} is in use by {occupant}"),
            None => format!("port {port} cannot be opened: {error}"),
        })
    };
    WEB_PORTS.into_iter().map(open).collect()
}

/// Returns a port of the ingress, on all addresses of this host.
pub(crate) fn web_port(port: u16) -> PublishedPort {
    let (protocol, mode) = (Protocol::Tcp, PortMode::Host);
    PublishedPort { host_ip: None, published: port, target: port, protocol, mode }
}

/// Opens a port on all addresses of both families, or of one if the host lacks the other.
pub(crate) fn socket(port: u16) -> io::Result<OwnedFd> {
    let bind = |family, address: SocketAddr| {
        let flags = SocketFlags::CLOEXEC;
        let socket = rustix::net::socket_with(family, SocketType::STREAM, flags, None)?;
        sockopt::set_socket_reuseaddr(&socket, true)?;
        if family == AddressFamily::INET6 {
            sockopt::set_ipv6_v6only(&socket, false)?;
        }
        rustix::net::bind(&socket, &address)?;
        rustix::net::listen(&socket, BACKLOG)?;
        Ok::<OwnedFd, Errno>(socket)
    };
    match bind(AddressFamily::INET6, (Ipv6Addr::UNSPECIFIED, port).into()) {
        Err(error) if error == Errno::AFNOSUPPORT => {
            bind(AddressFamily::INET, (Ipv4Addr::UNSPECIFIED, port).into())
        }
        opened => opened,
    }
    .map_err(io::Error::from)
}

#[cfg(test)]
mod tests;
