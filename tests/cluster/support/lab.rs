//! A lab of real Docker hosts for one test, made by `tests/lab/lab.sh`. It is removed when the test ends, however it
//! ends. It knows nothing of muster: that is `cluster`.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fs, thread};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use tempfile::TempDir;

use super::process::{CommandOutput, in_lab, repository_file, run, with_timeout};
use super::{LONG_TIMEOUT, Slot, skip};

/// The unit of CPU times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Hosts `h1`, `h2`, …, each with a Docker Engine, and `outside`, which has none.
pub(crate) struct Lab {
    folder: TempDir,
    reaper: Option<Child>,
    pub(crate) n_hosts: usize,
    /// The result of `images.sh store`.
    store: PathBuf,
    /// Process 1 of each running host, as the machine sees it.
    inits: Mutex<BTreeMap<String, String>>,
    /// CPU time of the hosts that were switched off.
    ticks: AtomicU64,
    slot: Slot,
}

impl Lab {
    /// Starts `n_hosts` hosts.
    ///
    /// # Panics
    /// If the lab cannot run here, with the reason.
    pub(crate) fn start(n_hosts: usize) -> Self {
        Self::start_in(Slot::take(), n_hosts)
    }

    pub(crate) fn start_in(slot: Slot, n_hosts: usize) -> Self {
        // Without a timeout: the first call builds the images, which takes minutes.
        let store = run(in_lab(&slot.name, script("images.sh")).arg("store")).success().into();
        let lab = Self {
            folder: TempDir::new().expect("there is room for temporary files"),
            reaper: Some(spawn_reaper(&slot.name)),
            n_hosts,
            store,
            inits: Mutex::default(),
            ticks: AtomicU64::default(),
            slot,
        };
        // A run that was killed together with its warden leaves its lab.
        lab.control(&["down"]);
        lab.control(&["up", &n_hosts.to_string()]);
        lab
    }

    pub(crate) fn name(&self) -> &str {
        &self.slot.name
    }

    fn script(&self, name: &str) -> Command {
        let mut command = with_timeout(self.name(), script(name));
        command.env("MUSTER_LAB_LAYERS", self.store.join("layers"));
        command
    }

    pub(crate) fn hosts(&self) -> Vec<String> {
        (1..=self.n_hosts).map(|n| format!("h{n}")).collect()
    }

    pub(crate) fn address(&self, host: &str) -> String {
        let number = host.strip_prefix('h').map(|n| n.parse::<u8>().expect("it is a host"));
        format!("10.77.0.{}", number.map_or(1, |n| 10 + n))
    }

    /// Runs a subcommand of `lab.sh` that must succeed: `kill`, `boot`, `cut`, `heal`, `stop`, ….
    #[track_caller]
    pub(crate) fn control(&self, arguments: &[&str]) -> String {
        match arguments {
            ["kill", host] => self.switch_off(|name| name == *host),
            ["down"] => self.switch_off(|_| true),
            _ => {}
        }
        let output = run(self.script("lab.sh").args(arguments)).success();
        if matches!(arguments, ["up" | "boot", _]) {
            let status = run(self.script("lab.sh").args(["status", "--all"])).success();
            let running = status.lines().filter_map(|line| {
                let [host, _, "up", init] = line.split(' ').collect::<Vec<_>>()[..] else {
                    return None;
                };
                Some((host.to_owned(), init.to_owned()))
            });
            *self.inits.lock().expect("nobody panics with it") = running.collect();
        }
        output
    }

    /// Forgets hosts that are about to stop, and adds up their CPU time.
    fn switch_off(&self, is_affected: impl Fn(&str) -> bool) {
        self.inits.lock().expect("nobody panics with it").retain(|host, init| {
            if is_affected(host) {
                let processes = fs::read_dir(format!("/proc/{init}/root/proc"));
                let processes = processes.into_iter().flatten().flatten();
                let ticks = processes.filter_map(|process| cpu_ticks(&process.path())).sum();
                self.ticks.fetch_add(ticks, Ordering::Relaxed);
            }
            !is_affected(host)
        });
    }

    fn init(&self, host: &str) -> Option<String> {
        self.inits.lock().expect("nobody panics with it").get(host).cloned()
    }

    /// Runs a subcommand of `routers.sh` that must succeed.
    #[track_caller]
    pub(crate) fn routers(&self, arguments: &[&str]) -> String {
        run(self.script("routers.sh").args(arguments)).success()
    }

    /// Runs a program in a host.
    #[track_caller]
    pub(crate) fn exec(&self, host: &str, command: &[&str]) -> CommandOutput {
        self.exec_in(host, self.folder.path(), command)
    }

    /// Runs a program in a host, in a folder of the machine. This is `lab.sh exec` without the cost of a shell.
    #[track_caller]
    pub(crate) fn exec_in(&self, host: &str, folder: &Path, command: &[&str]) -> CommandOutput {
        let init = self.init(host).unwrap_or_else(|| panic!("`{host}` is switched off"));
        let mut enter = with_timeout(self.name(), "nsenter");
        enter.args(["--target", &init, "--net", "--mount", "--uts", "--ipc", "--pid"]);
        run(enter.args(["env", "--chdir"]).arg(folder).args(command))
    }

    /// Starts a program in the background of a host. See [`Lab::output_of`].
    #[track_caller]
    pub(crate) fn spawn_in(&self, host: &str, name: &str, folder: &Path, command: &[&str]) {
        let log = self.log(host, name);
        let mut spawn = self.script("lab.sh");
        spawn.current_dir(folder).args(["spawn", host, name]).arg(log).args(command);
        run(&mut spawn).success();
    }

    /// Returns true if a program of [`Lab::spawn_in`] still runs.
    pub(crate) fn is_running(&self, host: &str, name: &str) -> bool {
        run(self.script("lab.sh").args(["pid", host, name])).code == 0
    }

    /// Returns what a program of [`Lab::spawn_in`] has written, over all its starts.
    pub(crate) fn output_of(&self, host: &str, name: &str) -> String {
        let bytes = fs::read(self.log(host, name)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    fn log(&self, host: &str, name: &str) -> PathBuf {
        self.folder.path().join(format!("{host}-{name}.log"))
    }

    /// Runs `docker` in a host. It must succeed.
    #[track_caller]
    pub(crate) fn docker(&self, host: &str, arguments: &[&str]) -> String {
        self.exec(host, &[&["docker"], arguments].concat()).success()
    }

    /// Returns the ids of the running containers with a label. Tests poll this, so it avoids starting `docker`.
    #[track_caller]
    pub(crate) fn labelled(&self, host: &str, label: &str) -> Vec<String> {
        let filters = serde_json::json!({ "label": [label] }).to_string();
        let filters = utf8_percent_encode(&filters, NON_ALPHANUMERIC);
        let socket = format!("{}/run/docker.sock", self.root(host));
        let mut stream = UnixStream::connect(socket).expect("Docker runs");
        stream.set_read_timeout(Some(LONG_TIMEOUT)).expect("the timeout is valid");
        let request = format!("GET /containers/json?filters={filters} HTTP/1.0\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("Docker reads requests");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("Docker responds");
        let (_, body) = response.split_once("\r\n\r\n").expect("it is HTTP");
        let containers: Vec<serde_json::Value> =
            serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {response}"));
        containers
            .iter()
            .map(|value| value["Id"].as_str().expect("it has one").to_owned())
            .collect()
    }

    /// Puts images on a host. Other hosts get them from muster when they need them.
    #[track_caller]
    pub(crate) fn load(&self, host: &str, images: &[&str]) {
        for image in images {
            let archive = self.store.join(format!("{}.tar", image.replace(['/', ':'], "_")));
            let load = ["docker", "load", "--quiet", "--input", archive.to_str().expect("text")];
            // The archive lacks the layers that hosts start with. A host with another image store needs them all.
            if self.exec(host, &load).code != 0 {
                run(self.script("images.sh").args(["load", host, image])).success();
            }
        }
    }

    /// Puts images on all hosts, which is much faster than a transfer.
    #[track_caller]
    pub(crate) fn load_everywhere(&self, images: &[&str]) {
        for host in self.hosts() {
            self.load(&host, images);
        }
    }

    /// Restarts Docker on a host as a version of `engine.sh`, with the same disk. Skips the test and returns false if
    /// that version is not available here.
    #[track_caller]
    pub(crate) fn upgrade(&self, host: &str, version: &str) -> bool {
        let number = version.split('-').next().unwrap_or(version);
        // Without a timeout: the first call downloads it.
        let fetched = run(in_lab(self.name(), script("engine.sh")).args(["fetch", number]));
        if fetched.code != 0 {
            skip(&format!("Docker {version} is not available: {}", fetched.stderr.trim()));
            return false;
        }
        self.control(&["stop", host, "dockerd"]);
        let mut boot = self.script("engine.sh");
        run(boot.args(["run", version]).arg(script("lab.sh")).args(["boot", host])).success();
        true
    }

    /// Returns the root folder of a host and the URL of its Docker, as the machine sees them.
    pub(crate) fn docker_socket(&self, host: &str) -> (PathBuf, String) {
        let root = self.root(host);
        let socket = format!("unix://{root}/run/docker.sock");
        (root.into(), socket)
    }

    /// Returns the network namespace of a process in a host, as the machine sees it.
    pub(crate) fn network_namespace(&self, host: &str, process: &str) -> PathBuf {
        format!("{}/proc/{process}/ns/net", self.root(host)).into()
    }

    #[track_caller]
    fn root(&self, host: &str) -> String {
        let init = self.init(host).unwrap_or_else(|| panic!("`{host}` is switched off"));
        format!("/proc/{init}/root")
    }

    /// Creates a folder of the machine that every host sees.
    pub(crate) fn folder(&self, name: &str) -> PathBuf {
        let folder = self.folder.path().join(name);
        fs::create_dir_all(&folder).expect("the folder is ours");
        folder
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        if thread::panicking() {
            for host in self.hosts() {
                let output = self.output_of(&host, "agent");
                let lines: Vec<&str> = output.lines().collect();
                let last = lines[lines.len().saturating_sub(40)..].join("\n");
                eprintln!("--- the agent of {host} wrote last:\n{last}");
            }
        }
        self.switch_off(|_| true);
        let mut warden = self.reaper.take().expect("taken only here");
        drop(warden.stdin.take());
        let status = warden.wait().expect("the warden is our child");
        // For `tests/lab/times.py`. The runner cannot measure it, because the hosts are not children of the test.
        let own = cpu_ticks(&Path::new("/proc").join(std::process::id().to_string()));
        let ticks = *self.ticks.get_mut() + own.unwrap_or_default();
        println!("cpu_seconds {:.1}", ticks as f64 / TICKS_PER_SECOND);
        if !thread::panicking() {
            assert!(status.success(), "the lab left something behind, see above");
        }
    }
}

fn script(name: &str) -> PathBuf {
    repository_file("tests/lab").join(name)
}

/// Starts a process that removes the lab when we close its input, or when we die.
fn spawn_reaper(lab: &str) -> Child {
    let mut command = in_lab(lab, "sh");
    command.args(["-c", "cat >/dev/null; exec \"$0\" down"]).arg(script("lab.sh"));
    // In a group of its own, so that it survives a Ctrl-C that is meant for the tests.
    command.process_group(0).stdin(Stdio::piped()).stdout(Stdio::null());
    command.spawn().expect("there is a shell")
}

/// Returns the CPU time of `/proc/PID`, with that of its children that have exited.
fn cpu_ticks(process: &Path) -> Option<u64> {
    process.file_name()?.to_str()?.parse::<u32>().ok()?;
    let stat = fs::read_to_string(process.join("stat")).ok()?;
    let (_, fields) = stat.rsplit_once(") ")?;
    // utime, stime, cutime and cstime
    fields.split(' ').skip(11).take(4).map(|ticks| ticks.parse::<u64>().ok()).sum()
}
