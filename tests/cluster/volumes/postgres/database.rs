//! A PostgreSQL service with a standby copy, and a client outside the hosts that records each confirmed commit. The
//! hosts lose their unsynced writes in a power cut.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashSet};
use std::ops::Deref;
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::support::{Cluster, LONG_TIMEOUT, repository_file, wait_for};
use crate::volumes::snapshots::{RESTIC, weaken_key};

pub(super) const VOLUMES: &str = "/var/lib/docker/volumes";
/// The log that a standby host has received.
pub(super) const RECEIVED: &str = "/var/lib/docker/volumes/shop_data.standby/muster-wal";
pub(super) const IN_SYNC: &str = "in sync";

/// What the agent of a writer logs once the end of a session is recorded.
const SESSION_ENDED: &str = "commits no longer wait";
/// A starved machine can end a session at any time. A test repeats its fault this often to meet a session.
pub(super) const N_ATTEMPTS: usize = 4;
const PSQL: &str = "psql -Atq -v ON_ERROR_STOP=1 -U ${POSTGRES_USER:-postgres} -d postgres";

/// What differs between the tests.
#[derive(Clone, Copy)]
pub(super) struct Setup {
    /// Two hosts get a witness.
    pub n_hosts: usize,
    pub version: u8,
    /// Further keys of the service, and of its environment, each with a comma at the end.
    pub keys: &'static str,
    pub environment: &'static str,
    /// The keys of `x-standby`.
    pub rules: &'static str,
    pub disk_megabytes: u32,
    /// Whether the client also causes checkpoints and new segments.
    pub has_churn: bool,
    /// Whether the service also has the volume `shop_files`.
    pub has_files: bool,
}

impl Setup {
    pub(super) const THREE_HOSTS: Self = Self {
        n_hosts: 3,
        version: 15,
        keys: "",
        environment: "",
        rules: "sync: true, every: 10s, failover: auto",
        disk_megabytes: 2000,
        has_churn: false,
        has_files: false,
    };
    pub(super) const TWO_HOSTS: Self = Self { n_hosts: 2, ..Self::THREE_HOSTS };

    pub(super) fn compose_file(&self) -> String {
        let Self { version, keys, environment, rules, .. } = self;
        let target = if *version < 18 { "/var/lib/postgresql/data" } else { "/var/lib/postgresql" };
        let (mount, files) = match self.has_files {
            true => (", 'files:/files'", format!("  files: {{ x-standby: {{ {rules} }} }}\n")),
            false => ("", String::new()),
        };
        format!(
            "services:
  db: {{ {keys} image: 'postgres:{version}', restart: always, ports: ['5432:5432'], volumes: ['data:{target}'{mount}],
    environment: {{ {environment} POSTGRES_HOST_AUTH_METHOD: trust }} }}
volumes:
  data:
    x-standby: {{ {rules} }}
{files}"
        )
    }
}

/// A commit that the server has confirmed. Times are those of [`now_ms`].
#[derive(Clone, Copy, Debug)]
pub(super) struct Commit {
    pub number: u64,
    pub began: u64,
    pub confirmed: u64,
}

/// The hosts of a copy that was seen in sync.
pub(super) struct Session {
    pub writer: String,
    pub standby: String,
    n_ended_before: usize,
}

/// The app `shop`, with the service `db` and the volume `shop_data`.
pub(super) struct Database {
    cluster: Cluster,
    pub folder: PathBuf,
    version: u8,
    switched_off: RefCell<BTreeSet<String>>,
    /// Rows whose loss [`Self::take_lost`] has reported.
    lost: RefCell<HashSet<u64>>,
}

impl Deref for Database {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Database {
    /// Returns once the client commits.
    pub(super) fn start(setup: Setup) -> Self {
        let cluster = Cluster::bare(setup.n_hosts);
        for host in cluster.hosts() {
            cluster.control(&["stop", &host, "dockerd"]);
            cluster.control(&["disk", &host, VOLUMES, "add", &setup.disk_megabytes.to_string()]);
            cluster.control(&["disk", &host, "/var/lib/muster", "add", "256"]);
            cluster.exec(&host, &["rmdir", &format!("{VOLUMES}/lost+found")]).success();
            cluster.boot(&host);
        }
        cluster.init_and_join(&[]);
        cluster.load_everywhere(&[&format!("postgres:{}", setup.version)]);
        let folder = cluster.up("h1", "shop", &setup.compose_file(), &[]);
        let (switched_off, lost) = Default::default();
        let db = Self { cluster, folder, version: setup.version, switched_off, lost };
        if setup.n_hosts == 2 {
            let witness = db.cluster.folder("witness");
            db.run(&format!("MUSTER volume protect -y --detach --witness {}", witness.display()));
        }
        db.sql(
            "CREATE EXTENSION amcheck; CREATE ROLE client LOGIN SUPERUSER; \
             CREATE TABLE log (n bigint PRIMARY KEY, text text)",
        );
        let script = repository_file("tests/cluster/support/commits.py").display().to_string();
        let addresses = Vec::from_iter(db.hosts().iter().map(|host| db.address(host)));
        let mut client = vec!["python3", &script];
        client.extend(addresses.iter().map(String::as_str));
        client.extend(setup.has_churn.then_some("--churn"));
        db.spawn_in("outside", "client", &db.folder, &client);
        db.await_commits();
        db
    }

    /// Deploys another Compose file.
    pub(super) fn update(&self, setup: Setup) {
        self.up(&self.running_hosts()[0], "shop", &setup.compose_file(), &[]);
    }

    /// Runs a shell command in the app's folder, on any host.
    #[track_caller]
    pub(super) fn run(&self, line: &str) -> String {
        self.run_on(&self.running_hosts()[0], line)
    }

    #[track_caller]
    pub(super) fn run_on(&self, host: &str, line: &str) -> String {
        self.shell(host, &self.folder, line).success()
    }

    /// Creates the repository `nas`, with the password in `pass`.
    pub(super) fn set_up_backups(&self) {
        self.load_everywhere(&[RESTIC]);
        self.run("mkdir nas && echo 'a b c' >pass");
        self.run("MUSTER backup set $PWD/nas --password-file pass --no-schedule");
        weaken_key(self, &self.folder, "nas");
    }

    pub(super) fn running_hosts(&self) -> Vec<String> {
        let is_on = |host: &String| !self.switched_off.borrow().contains(host);
        self.hosts().into_iter().filter(is_on).collect()
    }

    pub(super) fn cut_power(&self, host: &str) {
        self.control(&["kill", host]);
        self.switched_off.borrow_mut().insert(host.to_owned());
    }

    pub(super) fn power_on(&self, host: &str) {
        self.boot(host);
        self.switched_off.borrow_mut().remove(host);
    }

    /// Waits until the server accepts connections, and returns its host.
    #[track_caller]
    pub(super) fn writer(&self) -> String {
        let mut found = None;
        wait_for("the database accepts connections", LONG_TIMEOUT, || {
            found = self.running_hosts().into_iter().find(|host| {
                // The server that initializes a database only listens on its socket.
                self.containers(host, "db").iter().any(|id| {
                    let is_ready = ["docker", "exec", id, "pg_isready", "-h", "127.0.0.1"];
                    self.exec(host, &is_ready).code == 0
                })
            });
            found.is_some()
        });
        found.expect("it was awaited")
    }

    #[track_caller]
    pub(super) fn sql(&self, text: &str) -> String {
        self.docker_exec(&self.writer(), "db", &format!("{PSQL} -c \"{text}\""))
    }

    /// Returns the output of `muster volume ls`.
    pub(super) fn volumes(&self, host: &str) -> String {
        self.run_on(host, "MUSTER volume ls")
    }

    #[track_caller]
    pub(super) fn await_event(&self, text: &str) {
        wait_for(&format!("an event says: {text}"), LONG_TIMEOUT, || {
            self.run("MUSTER events").contains(text)
        });
    }

    /// Waits until the writer shows a copy as in sync.
    #[track_caller]
    pub(super) fn await_in_sync(&self) -> Session {
        let mut found = None;
        wait_for("a copy is in sync", LONG_TIMEOUT, || {
            let writer = self.writer();
            let n_ended_before = self.n_sessions_ended(&writer);
            let receives = |host: &String| {
                !self.docker(host, &["ps", "--quiet", "--filter", "name=muster-wal-"]).is_empty()
            };
            if self.volumes(&writer).contains(IN_SYNC)
                && let [standby] =
                    &Vec::from_iter(self.running_hosts().into_iter().filter(receives))[..]
            {
                found = Some(Session { writer, standby: standby.clone(), n_ended_before });
            }
            found.is_some()
        });
        found.expect("it was awaited")
    }

    fn n_sessions_ended(&self, writer: &str) -> usize {
        self.output_of(writer, "agent").matches(SESSION_ENDED).count()
    }

    /// Returns true if the cluster has recorded that the copy is no longer in sync.
    pub(super) fn has_ended(&self, session: &Session) -> bool {
        self.n_sessions_ended(&session.writer) > session.n_ended_before
    }

    /// Waits until a host has a copy that was taken after this call.
    #[track_caller]
    pub(super) fn await_copy(&self, host: &str) {
        let n_updates = || self.output_of(host, "agent").matches("updated a standby copy").count();
        let before = n_updates();
        // An update may already be running.
        wait_for("two updates of the copy", LONG_TIMEOUT, || n_updates() >= before + 2);
    }

    pub(super) fn commits(&self) -> Vec<Commit> {
        let text = self.output_of("outside", "client");
        // The last line may be incomplete.
        let lines = text.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
        let parse = |line: &str| {
            let mut words = line.split(' ').map(|word| word.parse().ok());
            let mut next = || words.next().flatten().unwrap_or_else(|| panic!("client: {line}"));
            Commit { number: next(), began: next(), confirmed: next() }
        };
        lines.map(parse).collect()
    }

    /// Waits for some commits that begin after this call.
    #[track_caller]
    pub(super) fn await_commits(&self) {
        let now = now_ms();
        wait_for("commits are confirmed", LONG_TIMEOUT, || {
            self.commits().iter().filter(|commit| commit.began > now).count() >= 20
        });
    }

    /// Waits for commits, and returns the longest time without a confirmation since a moment, in ms.
    #[track_caller]
    pub(super) fn longest_gap(&self, since: u64) -> u64 {
        self.await_commits();
        let times = BTreeSet::from_iter(self.commits().iter().map(|commit| commit.confirmed));
        let pairs = times.iter().zip(times.iter().skip(1)).filter(|(_, to)| **to > since);
        pairs.map(|(from, to)| to - from).max().expect("commits were awaited")
    }

    /// Checks tables and indexes, and returns the confirmed commits that have been lost since the last call.
    #[track_caller]
    pub(super) fn take_lost(&self) -> Vec<Commit> {
        let mut commits = self.commits();
        let parse = |line: &str| line.parse().expect("a number");
        let rows: HashSet<u64> = self.sql("SELECT n FROM log").lines().map(parse).collect();
        commits.retain(|commit| {
            !rows.contains(&commit.number) && self.lost.borrow_mut().insert(commit.number)
        });
        if self.version < 14 {
            // Versions before 14 only have the extension.
            self.sql("SELECT bt_index_check('log_pkey', true)");
        } else {
            self.docker_exec(
                &self.writer(),
                "db",
                "pg_amcheck -U client --heapallindexed postgres",
            );
        }
        commits
    }

    #[track_caller]
    pub(super) fn assert_nothing_lost(&self) {
        let lost = self.take_lost();
        let (n_lost, first, last) = (lost.len(), lost.first(), lost.last());
        assert!(lost.is_empty(), "{n_lost} confirmed rows are lost, from {first:?} to {last:?}");
    }

    /// Cuts the power of the writer while its copy is in sync, and asserts that the standby takes over with all rows.
    /// Returns the host, which stays off.
    #[track_caller]
    pub(super) fn assert_survives_power_cut(&self) -> String {
        for _ in 0..N_ATTEMPTS {
            let session = self.await_in_sync();
            // The copy cannot have these.
            self.await_commits();
            let since = now_ms();
            self.cut_power(&session.writer);
            println!("postgres_takeover_ms {}", self.longest_gap(since));
            if !self.has_ended(&session) {
                self.assert_nothing_lost();
                return session.writer;
            }
            self.take_lost();
            self.power_on(&session.writer);
        }
        panic!("each session ended before the power cut");
    }
}

/// Returns the milliseconds since 1970, which all hosts agree on.
pub(super) fn now_ms() -> u64 {
    let time = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970");
    time.as_millis().try_into().expect("it fits")
}
