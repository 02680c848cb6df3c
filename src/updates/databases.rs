//! Guards databases against major version changes and shared data directories. Recognizes them by image name and tag.

use crate::lineage::last_good;
use crate::services::ImageName;
use crate::version::{Version, step};
use muster_api::{Advice, Refusal};
use muster_logic::state::State;
use muster_model::{
    Condition, ContainerSpec, Deployment, Intent, MountSource, Revision, ServiceName, clean_path,
    relative_to,
};

/// A database server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Database {
    Postgres,
    /// PostgreSQL with an extension, whose tags name the server's version as `pg17`.
    PostgresExtension,
    MySql,
    MariaDb,
    MongoDb,
}

impl Database {
    fn of(image: &ImageName) -> Option<Self> {
        Some(match image.repository.rsplit('/').next()? {
            "postgres" | "postgresql" | "postgis" => Self::Postgres,
            "pgvector" | "pgvecto-rs" | "timescaledb" | "timescaledb-ha" | "vchord-postgres" => {
                Self::PostgresExtension
            }
            "mysql" | "mysql-server" | "percona" | "percona-server" => Self::MySql,
            "mariadb" => Self::MariaDb,
            "mongo" | "mongodb" | "mongodb-community-server" => Self::MongoDb,
            _ => return None,
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Postgres | Self::PostgresExtension => "PostgreSQL",
            Self::MySql => "MySQL",
            Self::MariaDb => "MariaDB",
            Self::MongoDb => "MongoDB",
        }
    }

    /// Returns the container paths that common images use as their data directory.
    fn data_paths(self, container: &ContainerSpec) -> Vec<&str> {
        match self {
            Self::Postgres | Self::PostgresExtension => match container.environment.get("PGDATA") {
                Some(folder) => vec![folder.trim_end_matches('/')],
                None => vec!["/var/lib/postgresql/data", "/bitnami/postgresql/data"],
            },
            Self::MySql => vec!["/var/lib/mysql", "/bitnami/mysql/data"],
            Self::MariaDb => vec!["/var/lib/mysql", "/bitnami/mariadb/data"],
            Self::MongoDb => vec!["/data/db", "/bitnami/mongodb/data"],
        }
    }

    /// Returns the major version, unless the tag leaves it open. Except in PostgreSQL since 10, the major version has
    /// two numbers.
    fn major(self, tag: &str) -> Option<String> {
        let numbers = |text| Some(Version::parse(text)?.numbers);
        let numbers = match self {
            Self::PostgresExtension => {
                tag.split('-').find_map(|it| numbers(it.strip_prefix("pg")?))
            }
            // In `alpine3.20`, the number is not the server's.
            Self::Postgres | Self::MySql | Self::MariaDb | Self::MongoDb => {
                numbers(Some(tag).filter(|tag| tag.starts_with(|c: char| c.is_ascii_digit()))?)
            }
        }?;
        match (self, &numbers[..]) {
            (Self::Postgres | Self::PostgresExtension, [first, ..]) if *first >= 10 => {
                Some(first.to_string())
            }
            (_, [first, second, ..]) => Some(format!("{first}.{second}")),
            (_, _) => None,
        }
    }
}

/// Returns true for an image of PostgreSQL.
pub(crate) fn is_postgres(image: &ImageName) -> bool {
    matches!(Database::of(image), Some(Database::Postgres | Database::PostgresExtension))
}

/// Returns why no policy may replace `image` with the newest image of `tag`.
pub fn objection(image: &ImageName, tag: &str) -> Option<String> {
    let database = Database::of(image)?;
    let name = database.name();
    match (database.major(&image.tag), database.major(tag)) {
        (Some(old), Some(new)) if old == new => None,
        (Some(_), Some(_)) => Some(format!("`{tag}` is another major version of {name}")),
        (None, _) | (_, None) => Some(format!("the tag does not fix the major version of {name}")),
    }
}

/// Warns of databases that get another major version on their data, and of automatic updates that are reverted.
pub fn advice(state: &State, revision: &Revision) -> Vec<Advice> {
    let keeps_data = |deployment: &Deployment| match state.winner(&revision.app).map(|it| it.intent)
    {
        // These images declare an anonymous volume.
        Some(Intent::Run) => true,
        Some(Intent::Remove) => deployment.has_binds() || !deployment.volumes().is_empty(),
        Some(Intent::RemoveWithVolumes) | None => deployment.has_binds(),
    };
    let advice = revision.deployments.iter().filter_map(|(service, new)| {
        let old = last_good(state, &revision.app, service)?;
        let sources = |it: &Deployment| Vec::from_iter(it.mounts().map(|it| it.source.clone()));
        let (before, now) = (sources(old), sources(new));
        let is_same_data = before.is_empty() || before.iter().any(|source| now.contains(source));
        let major = (keeps_data(old) && is_same_data).then(|| major_change(service, old, new));
        major.flatten().or_else(|| downgrade(service, old, new).filter(|_| !is_rollback(revision)))
    });
    advice.collect()
}

/// Rejects a second database server on the files of another app's. PostgreSQL's lock file does not work across
/// containers, so both would start and corrupt them.
pub fn refusals(state: &State, revision: &Revision) -> Vec<Refusal> {
    let running = state.apps().filter_map(|app| state.winner(app));
    let (own, others): (Vec<_>, Vec<_>) =
        running.filter(|it| it.intent == Intent::Run).partition(|it| it.app == revision.app);
    let kept: Vec<_> =
        own.into_iter().flat_map(|it| data_dirs(it, Database::of)).map(|it| it.data).collect();
    let added = data_dirs(revision, Database::of).filter(|dir| !kept.contains(&dir.data));
    let refusals = added.filter_map(|dir| {
        let mut theirs =
            others.iter().flat_map(|it| data_dirs(it, Database::of).map(|dir| (&it.app, dir)));
        let (app, other) = theirs.find(|(_, other)| dir.conflicts_with(other))?;
        let message = format!(
            "`{}` would be a second database server on `{}`, which `{app}/{}` is using",
            dir.service, dir.data, other.service
        );
        let hint = format!("give it a folder or volume of its own, or run `muster down -p {app}`");
        Some(Refusal { message, hint: Some(hint), image: None })
    });
    refusals.collect()
}

/// Describes each pair of services that would begin to share a writable PostgreSQL data directory. Whether both start a
/// server may be up to a script, so only the user can tell.
pub fn newly_shared(old: Option<&Revision>, new: &Revision) -> Vec<String> {
    let known = old.map(shared_dirs).unwrap_or_default();
    let added = shared_dirs(new).into_iter().filter(|pair| !known.contains(pair));
    let describe = |(first, second, data)| {
        format!(
            "`{first}` and `{second}` could both write to the PostgreSQL files in `{data}`, which two servers would \
             corrupt; mount them with `:ro` in one of the services"
        )
    };
    added.map(describe).collect()
}

fn shared_dirs(revision: &Revision) -> Vec<(&ServiceName, &ServiceName, String)> {
    // Any image may contain a server, except for the two that commonly run `chown` or `tar`.
    let assume_postgres = |image: &ImageName| {
        let is_toolbox = matches!(image.repository.rsplit('/').next(), Some("busybox" | "alpine"));
        (!is_toolbox).then_some(Database::Postgres)
    };
    let awaits = |ours: &DataDir<'_>, theirs: &DataDir<'_>| {
        let dependency = ours.deployment.depends_on.get(theirs.service);
        dependency.is_some_and(|it| it.condition == Condition::CompletedSuccessfully)
    };
    let (dirs, mut shared) = (Vec::from_iter(data_dirs(revision, assume_postgres)), Vec::new());
    for first in &dirs {
        for second in dirs.iter().filter(|it| first.service < it.service) {
            if first.conflicts_with(second) && !awaits(first, second) && !awaits(second, first) {
                shared.push((first.service, second.service, first.data.clone()));
            }
        }
    }
    shared
}

/// The data directory of a database server.
struct DataDir<'r> {
    service: &'r ServiceName,
    deployment: &'r Deployment,
    /// A host path, or `VOLUME[/SUBPATH]`.
    data: String,
}

impl DataDir<'_> {
    fn conflicts_with(&self, other: &Self) -> bool {
        let [ours, theirs] = [self, other].map(|it| &it.deployment.placement.constraints);
        // Different constraints may place them on different hosts, where the same path is different data.
        self.data == other.data && (ours.is_empty() || theirs.is_empty() || ours == theirs)
    }
}

fn data_dirs(
    revision: &Revision,
    classify: fn(&ImageName) -> Option<Database>,
) -> impl Iterator<Item = DataDir<'_>> {
    revision.deployments.iter().flat_map(move |(service, deployment)| {
        let container = &deployment.container;
        let database = classify(&ImageName::of(container));
        let folders = database.map(|it| it.data_paths(container)).unwrap_or_default();
        let found =
            folders.into_iter().filter_map(move |it| resolve_mount(it, container, revision));
        found.map(move |data| DataDir { service, deployment, data })
    })
}

/// Resolves a container path to its host path or volume. Returns `None` if it is read-only or cannot be shared.
fn resolve_mount(folder: &str, container: &ContainerSpec, revision: &Revision) -> Option<String> {
    let mounts = container.mounts.iter();
    let covering = mounts.filter_map(|mount| Some((mount, relative_to(folder, &mount.target)?)));
    let (mount, rest) = covering.min_by_key(|(_, rest)| rest.len())?;
    let (root, subpath) = match &mount.source {
        MountSource::Bind { path, .. } => (clean_path(path), None),
        MountSource::Volume { name, subpath, .. } => {
            let volume = revision.volumes.get(name)?;
            (volume.bound_path().unwrap_or_else(|| volume.name.clone()), subpath.as_deref())
        }
        MountSource::Tmpfs { .. } | MountSource::Anonymous => return None,
    };
    let parts = [root.as_str(), subpath.unwrap_or_default(), rest];
    let data = Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("/");
    // A templated name may expand differently in each app.
    (!mount.read_only && !data.contains("{{")).then_some(data)
}

fn is_rollback(revision: &Revision) -> bool {
    revision.origin.is_rollback()
}

fn major_change(service: &ServiceName, old: &Deployment, new: &Deployment) -> Option<Advice> {
    let (before, now) = (ImageName::of(&old.container), ImageName::of(&new.container));
    let (from, to) = (Database::of(&before)?, Database::of(&now)?);
    let version =
        |it: &Deployment| it.container.image_pin().and_then(|pin| pin.local).map(|it| it.version);
    let is_rebuilt = version(old).zip(version(new)).is_some_and(|(old, new)| old != new);
    let has_moved = now.digest.is_some() && before.digest != now.digest;
    if from.name() != to.name() || before.tag == now.tag && !has_moved && !is_rebuilt {
        return None;
    }
    let name = to.name();
    let message = match (from.major(&before.tag), to.major(&now.tag)) {
        (Some(old), Some(new)) if old == new => return None,
        (Some(old), Some(new)) => format!(
            "`{service}` changes from {name} {old} to {new}, which may refuse its data or convert it irreversibly"
        ),
        (None, _) | (_, None) => format!(
            "`{service}` gets another image of {name} on its data, and the tags do not show whether the major version changes"
        ),
    };
    let hint = format!("dump the database first, and follow the upgrade guide of {name}");
    Some(Advice { message, hint: Some(hint) })
}

fn downgrade(service: &ServiceName, old: &Deployment, new: &Deployment) -> Option<Advice> {
    let (before, now) = (ImageName::of(&old.container), ImageName::of(&new.container));
    let is_older = before.repository == now.repository && step(&now.tag, &before.tag).is_some();
    (is_older && old.container.is_auto_updated()).then(|| Advice {
        message: format!(
            "`{service}` goes back to `{now}`; an automatic update had installed `{before}`"
        ),
        hint: Some(format!("set `image: {before}` to keep it")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, mounting, revision, volume};

    #[test]
    fn policy_only_stays_within_a_known_major_version() {
        for (image, tag, expected) in [
            ("postgres:15.4", "15.5", ""),
            ("docker.io/library/postgres:16-alpine", "16-alpine", ""),
            ("postgres:9.5", "9.6", "another major version of PostgreSQL"),
            ("postgres", "latest", "does not fix"),
            ("postgres:alpine3.20", "alpine3.20", "does not fix"),
            ("postgis/postgis:16-3.4", "16-3.4", ""),
            ("timescale/timescaledb:2.14.1-pg16", "2.15.0-pg16", ""),
            ("pgvector/pgvector:0.8.0", "0.8.1", "does not fix"),
            ("mysql:8.0.36", "8.0.37", ""),
            ("mysql:8.0.36", "8.4.0", "another major version of MySQL"),
            ("mysql:8", "8", "does not fix"),
            ("mariadb:10.6", "10.11", "another major version of MariaDB"),
            ("mongo:4.2.1", "4.4.0", "another major version of MongoDB"),
            ("mongo-express", "latest", ""),
        ] {
            let image = ImageName::of(&deployment(image, 1).container);
            let found = objection(&image, tag).unwrap_or_default();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{image}: {found}"
            );
        }
    }

    #[test]
    fn plan_warns_of_a_major_version_only_on_the_same_data() {
        let app = |sequence, image: &str, data| {
            let mut db = mounting(&[volume(data)]);
            db.container.image = image.to_owned();
            revision(sequence, &[("db", db)])
        };
        for (old, new, data, expected) in [
            ("postgres:15", "postgres:16", "data", "from PostgreSQL 15 to 16"),
            ("postgres:16", "pgvector/pgvector:pg15", "data", "from PostgreSQL 16 to 15"),
            ("mariadb:10.11", "mariadb:11.4", "data", "from MariaDB 10.11 to 11.4"),
            ("mongo@sha256:01", "mongo@sha256:02", "data", "the tags do not show"),
            ("postgres:15", "postgres:16", "fresh", ""),
            ("postgres:15", "postgres:15.6-alpine", "data", ""),
            ("postgres", "postgres", "data", ""),
            ("redis:6", "redis:7", "data", ""),
        ] {
            let cluster = Cluster::running(1, app(1, old, "data"));
            let found = advice(&cluster.state, &app(2, new, data)).pop();
            let found = found.map(|advice| advice.message).unwrap_or_default();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{new}: {found}"
            );
        }
    }
}
