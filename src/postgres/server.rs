//! The scripts that run in the container of a server, and what their output means. Pure.
//!
//! The settings are in a file in the container's `/dev/shm`, which `postgresql.conf` includes if it exists. So no copy,
//! backup or later run of the server waits for a standby, as it would after `ALTER SYSTEM`. A replication slot would
//! also travel with each copy, and fill its disk.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// A folder that all images built on the official one have.
pub const MARKER: &str = "/var/run/postgresql";
/// Exit code of a script in a container that has no running server.
pub const NO_SERVER: i64 = 42;
/// Exit code of a script while the server starts or stops.
pub const NOT_READY: i64 = 43;

/// The major versions whose log [`crate::install()`] is known to read.
const VERSIONS: RangeInclusive<u32> = 13..=18;
/// Megabytes of log that the server keeps for a standby that falls behind.
const KEPT_MB: u64 = 256;
const STANDBY_PREFIX: &str = "muster_";

/// Finds the server, and defines `sql`. The environment may be meant for other clients.
const PRELUDE: &str = r#"set -eu
file=/dev/shm/muster-postgres.conf
line() { sed -n "$1p" "${PGDATA:-/}/postmaster.pid" 2>/dev/null || :; }
pid=$(line 1)
case $(cat "/proc/$pid/comm" 2>/dev/null) in postgres | postmaster) ;; *) pid= ;; esac
role=${POSTGRES_USER:-$(cat "${POSTGRES_USER_FILE:-}" 2>/dev/null || echo postgres)}
unset PGOPTIONS PGHOSTADDR PGSERVICE PGPASSWORD
sql() { psql -XAtqw -v ON_ERROR_STOP=1 -h "$(line 5)" -p "$(line 4)" -U "$role" -d postgres -c "$1"; }
"#;

/// A running server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Server {
    /// The superuser.
    pub role: String,
    /// The server's data directory.
    pub data: String,
    /// Path of the server's socket.
    pub socket: String,
    /// The session whose standby the server's commits wait for.
    pub session: Option<u64>,
    /// Whether that standby is connected.
    pub is_streaming: bool,
    /// Why the server could lose commits despite a standby.
    pub obstacle: Option<String>,
    kept_mb: u64,
}

/// Returns the script that prints the `uid:gid` as which the other scripts have to run.
pub fn owner() -> String {
    format!(
        r#"test -n "${{PGDATA:-}}" || exit {NO_SERVER}; stat -L -c %u:%g "$PGDATA" || exit {NO_SERVER}"#
    )
}

/// Returns the script whose output [`Server::parse`] reads.
pub fn describe() -> String {
    let settings = "'server_version_num', 'wal_level', 'fsync', 'synchronous_commit', 'max_wal_senders', \
                    'synchronous_standby_names', 'wal_keep_size', 'wal_block_size', 'data_directory'";
    format!(
        r#"{PRELUDE}
test -n "$pid" || exit {NO_SERVER}
case $(line 8) in ready* | standby*) ;; *) exit {NOT_READY} ;; esac
printf 'role=%s\nsocket=%s\n' "$role" "$(line 5)/.s.PGSQL.$(line 4)"
if test -L "$PGDATA/pg_wal"; then echo linked=true; fi
sql "select name || '=' || setting from pg_settings where name in ({settings})
  union all select 'recovery=' || pg_is_in_recovery()
  union all select 'streaming=' || exists(select from pg_stat_replication where sync_state = 'sync')
  union all select 'overridden=' || exists(select from pg_db_role_setting, unnest(setconfig) s
    where s ~* '^synchronous_commit=' and s !~* '=(on|true|yes|1)$')"
"#
    )
}

/// Returns the script that makes commits wait for the standby of a session.
pub fn hold(server: &Server, session: u64) -> String {
    let (name, kept) = (standby_name(session), server.kept_mb.max(KEPT_MB));
    format!(
        r#"{PRELUDE}
conf=$PGDATA/postgresql.conf include="include_if_exists '$file'"
if ! grep -qxF "$include" "$conf"; then
  if test -L "$conf"; then echo "$conf is a link" >&2; exit 1; fi
  cp -p "$conf" "$conf.muster"
  printf '\n%s\n' "$include" >>"$conf.muster"
  sync "$conf.muster"
  mv "$conf.muster" "$conf"
fi
printf "synchronous_standby_names = '{name}'\nwal_keep_size = '{kept}MB'\n" >"$file.new"
mv "$file.new" "$file"
kill -HUP "$pid"
"#
    )
}

/// Returns the script after which no commit escapes the settings of [`hold`]. Backends only wait once the checkpointer
/// has reloaded them.
pub fn settle() -> String {
    format!("{PRELUDE}\nsql 'set statement_timeout = 0; checkpoint'")
}

/// Returns the script that undoes [`hold`] for one session. The script needs no connection, as waiting clients may use
/// up all connections.
pub fn release(session: u64) -> String {
    let name = standby_name(session);
    format!(
        r#"{PRELUDE}
if grep -qsF "'{name}'" "$file"; then rm "$file"; fi
if test -n "$pid"; then kill -HUP "$pid"; fi
"#
    )
}

pub(crate) fn standby_name(session: u64) -> String {
    format!("{STANDBY_PREFIX}{session}")
}

impl Server {
    /// Reads the output of [`describe`].
    pub fn parse(output: &str) -> Self {
        let all = BTreeMap::from_iter(output.lines().filter_map(|line| line.split_once('=')));
        let get = |name: &str| all.get(name).copied().unwrap_or_default();
        let standbys = get("synchronous_standby_names");
        let session = standbys.strip_prefix(STANDBY_PREFIX).and_then(|id| id.parse().ok());
        let version = get("server_version_num").parse::<u32>().unwrap_or_default() / 10_000;
        let (first, last) = VERSIONS.into_inner();
        let needs = |name: &str, is_met: bool, remedy: &str| {
            (!is_met).then(|| format!("`{name}` is `{}`; set it to {remedy}", get(name)))
        };
        let unless = |is_met: bool, reason: &str| (!is_met).then(|| reason.to_owned());
        let obstacles = [
            unless(
                VERSIONS.contains(&version),
                &format!("it is PostgreSQL {version}; versions {first} to {last} are supported"),
            ),
            unless(get("recovery") == "false", "it is itself a standby server"),
            needs("wal_level", get("wal_level") != "minimal", "`replica`"),
            needs("max_wal_senders", get("max_wal_senders") != "0", "1 or more"),
            needs("fsync", get("fsync") == "on", "`on`"),
            unless(
                get("overridden") == "false",
                "a database or role has its own `synchronous_commit`; reset it",
            ),
            needs("synchronous_commit", get("synchronous_commit") == "on", "`on`"),
            unless(
                standbys.is_empty() || session.is_some(),
                "it has synchronous standbys of its own",
            ),
            unless(
                get("linked").is_empty(),
                "its `pg_wal` is a link; keep it in the data directory",
            ),
            unless(get("wal_block_size") == "8192", "it was built with another `wal_block_size`"),
        ];
        Self {
            role: get("role").to_owned(),
            data: get("data_directory").to_owned(),
            socket: get("socket").to_owned(),
            session,
            is_streaming: get("streaming") == "true",
            obstacle: obstacles.into_iter().flatten().next(),
            kept_mb: get("wal_keep_size").parse().unwrap_or_default(),
        }
    }
}
