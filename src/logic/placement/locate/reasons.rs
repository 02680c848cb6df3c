//! Messages about the location of data.

use std::collections::BTreeSet;
use std::fmt;

use jiff::Timestamp;

use muster_model::{AppName, ServiceName, WallSeconds, folder_of_key, is_path_name};

/// Information for users about data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Note {
    /// Data that was not found on any host that responded, and starts empty.
    MayBeElsewhere {
        /// Volumes and paths.
        names: BTreeSet<String>,
        /// Hosts that did not respond.
        hosts: BTreeSet<String>,
    },
    /// Services that wait for the host with their data.
    Waits {
        /// The services.
        services: Vec<ServiceName>,
        /// The volume or path.
        name: String,
        /// The unreachable host.
        host: String,
    },
    /// Another host's copy of the data will be used.
    OtherCopy {
        /// The volume or path.
        name: String,
        /// Host with the copy that will be used.
        host: String,
        /// Host with the copy that was used before.
        before: String,
    },
    /// Data that the app no longer uses.
    LeftBehind {
        /// The volume or path.
        name: String,
        /// Hosts that have the data.
        hosts: BTreeSet<String>,
        /// The volume that replaces the data and starts empty, with its key in the Compose file.
        successor: Option<(String, Option<String>)>,
    },
    /// Data of another app that was probably renamed to this app.
    Renamed {
        /// The other app.
        from: AppName,
        /// One of that app's volumes.
        volume: String,
        /// Hosts that have the data.
        hosts: BTreeSet<String>,
    },
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::MayBeElsewhere { names, hosts } => {
                let (is, start) =
                    if names.len() == 1 { ("is", "starts") } else { ("are", "start") };
                let they = if hosts.len() == 1 { "it" } else { "they" };
                write!(
                    f,
                    "{} {is} not on any host that responded, and {start} empty; {} did not \
                     respond, and {they} may have the data",
                    quoted(names),
                    quoted(hosts)
                )
            }
            Self::Waits { services, name, host } => {
                let verb = if services.len() == 1 { "waits" } else { "wait" };
                write!(
                    f,
                    "{} {verb} for `{host}`, which has `{name}` but is not responding",
                    format_services(services)
                )
            }
            Self::OtherCopy { name, host, before } => write!(
                f,
                "`{name}` will be used on `{host}`; the copy on `{before}`, which was used before, \
                 stays there"
            ),
            Self::LeftBehind { name, hosts, successor: None } => {
                write!(f, "`{name}` is no longer used; its data stays on {}", quoted(hosts))
            }
            Self::LeftBehind { name, hosts, successor: Some((successor, _)) } => write!(
                f,
                "`{successor}` replaces `{name}` and starts empty; the data of `{name}` stays on \
                 {}",
                quoted(hosts)
            ),
            Self::Renamed { from, volume, hosts } => write!(
                f,
                "app `{from}` has the same services, and keeps its data: `{volume}` on {}",
                quoted(hosts)
            ),
        }
    }
}

impl Note {
    /// Returns a hint in case this is not intended.
    pub fn hint(&self) -> Option<String> {
        match self {
            Self::MayBeElsewhere { .. } | Self::LeftBehind { successor: None, .. } => None,
            Self::Waits { name, .. } => {
                let create = create_command(name);
                Some(format!(
                    "if it has a standby copy, run `muster volume failover {name}`; to continue \
                     without this data, create it empty on another host ({create}) and select that \
                     host: {}",
                    constraint("HOST")
                ))
            }
            Self::OtherCopy { before, .. } => {
                Some(format!("to keep using that copy, select its host: {}", constraint(before)))
            }
            Self::LeftBehind { name, successor: Some((_, None)), .. } => {
                Some(format!("mount `{name}` to keep using its data"))
            }
            Self::LeftBehind { name, successor: Some(_), .. } if is_path_name(name) => {
                Some(format!("to keep using its data, mount the absolute path `{name}`"))
            }
            Self::LeftBehind { successor: Some((_, Some(key))), .. }
                if folder_of_key(key).is_some() =>
            {
                Some("to keep using its data, mount the path that it had".to_owned())
            }
            Self::LeftBehind { name, successor: Some((_, Some(key))), .. } => {
                Some(format!("to keep using its data, set `name: {name}` for the volume `{key}`"))
            }
            Self::Renamed { from, .. } => Some(format!(
                "if you renamed the project, add `name: {from}` to the Compose file to keep its \
                 data"
            )),
        }
    }
}

/// Why the host for services is ambiguous or unavailable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LocateError {
    /// Several hosts have different versions of the data.
    Several {
        /// Services that mount the data.
        services: Vec<ServiceName>,
        /// The volume or path.
        name: String,
        /// Hosts that have the data, and the last modification of each copy. The hint suggests the last copy.
        copies: Vec<(String, Option<WallSeconds>)>,
    },
    /// No host has an external volume.
    Missing {
        /// Services that mount the data.
        services: Vec<ServiceName>,
        /// The volume.
        name: String,
        /// Hosts that did not respond.
        silent: BTreeSet<String>,
    },
    /// No host has the path, and `up` is not run on a cluster host.
    Nowhere {
        /// Services that mount the data.
        services: Vec<ServiceName>,
        /// The path.
        name: String,
    },
    /// Data that is required on one host is on different hosts.
    Apart {
        /// Services that need the data.
        services: Vec<ServiceName>,
        /// Name of a volume or path, and the hosts that have it.
        one: (String, BTreeSet<String>),
        /// Name of the other volume or path, and the hosts that have it.
        other: (String, BTreeSet<String>),
    },
    /// Placement constraints exclude the hosts that have the data.
    Excluded {
        /// Services that mount the data.
        services: Vec<ServiceName>,
        /// The volume or path.
        name: String,
        /// Hosts that have the data.
        hosts: BTreeSet<String>,
    },
}

impl fmt::Display for LocateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Several { services, name, copies } => {
                let copies = copies.iter().map(|(host, changed)| match changed.and_then(date) {
                    Some(date) => format!("`{host}` (last change {date})"),
                    None => format!("`{host}`"),
                });
                let copies = format_list(copies.collect());
                write!(
                    f,
                    "{} `{name}`, whose content differs between {copies}",
                    mount_phrase(services)
                )
            }
            Self::Missing { services, name, silent } => {
                write!(
                    f,
                    "{} the external volume `{name}`, which does not exist on any host",
                    mount_phrase(services)
                )?;
                match silent.is_empty() {
                    true => Ok(()),
                    false => write!(
                        f,
                        " that responded; {} did not respond and may have it",
                        quoted(silent)
                    ),
                }
            }
            Self::Nowhere { services, name } => {
                write!(f, "{} `{name}`, which does not exist on any host", mount_phrase(services))
            }
            Self::Apart { services, one: (one, on), other: (other, elsewhere) } => {
                let (on, elsewhere) = (quoted(on), quoted(elsewhere));
                match services.as_slice() {
                    [_] => write!(f, "{}", mount_phrase(services))?,
                    _ => write!(
                        f,
                        "{} share data and have to run on one host, but need",
                        format_services(services)
                    )?,
                }
                write!(f, " `{one}`, which is on {on}, and `{other}`, which is on {elsewhere}")
            }
            Self::Excluded { services, name, hosts } => write!(
                f,
                "{} `{name}`, which is on {}, but placement constraints exclude this location",
                mount_phrase(services),
                quoted(hosts)
            ),
        }
    }
}

impl LocateError {
    /// Returns the services that mount the data.
    pub fn services(&self) -> &[ServiceName] {
        match self {
            Self::Several { services, .. }
            | Self::Missing { services, .. }
            | Self::Nowhere { services, .. }
            | Self::Apart { services, .. }
            | Self::Excluded { services, .. } => services,
        }
    }

    /// Returns a hint for users.
    pub fn hint(&self) -> String {
        match self {
            Self::Several { services, name, copies } => {
                let service = services.first().map_or("", |service| service.as_str());
                let host = copies.last().map_or("", |(host, _)| host);
                let choose = format!(
                    "select the host for `{service}`, for example with {}",
                    constraint(host)
                );
                match name.starts_with('/') {
                    true => format!(
                        "{choose}; or mount it read-only to use the copy on the host where you run \
                         `up`"
                    ),
                    false => choose,
                }
            }
            Self::Missing { name, silent, .. } => {
                let create = create_command(name);
                match silent.first() {
                    Some(host) => format!(
                        "if it is on `{host}`, select that host: {}; otherwise, create it on \
                         another one: {create}",
                        constraint(host)
                    ),
                    None => format!("create it on the host where the data should be: {create}"),
                }
            }
            Self::Nowhere { name, .. } => {
                format!("create it on the host where the data should be: {}", create_command(name))
            }
            Self::Apart { one: (one, _), other: (_, hosts), .. } => {
                let host = hosts.first().map_or("", String::as_str);
                format!(
                    "move one of them to the host of the other, for example `{one}` to `{host}`: use \
                     `muster volume mv` if a running app mounts it; otherwise, copy it and rename the \
                     original. If its host is lost, run `muster host forget --force`"
                )
            }
            Self::Excluded { name, .. } => {
                let moves = match name.starts_with('/') {
                    true => String::new(),
                    false => format!(", move it with `muster volume mv {name} HOST`"),
                };
                format!(
                    "change the constraints{moves}, or create it empty on an allowed host to start \
                     without the existing data: {}",
                    create_command(name)
                )
            }
        }
    }
}

/// Returns the command that creates a volume or folder.
fn create_command(name: &str) -> String {
    match name.starts_with('/') {
        true => format!("`mkdir -p {name}`"),
        false => format!("`docker volume create {name}`"),
    }
}

/// Returns the constraint that binds a service to a host.
fn constraint(host: &str) -> String {
    format!("`deploy: {{placement: {{constraints: [node.hostname == {host}]}}}}`")
}

fn date(changed: WallSeconds) -> Option<Timestamp> {
    Timestamp::from_second(i64::try_from(changed.0).ok()?).ok()
}

/// Formats `service `db` mounts` or `services `app` and `db` mount`.
fn mount_phrase(services: &[ServiceName]) -> String {
    let verb = if services.len() == 1 { "mounts" } else { "mount" };
    format!("{} {verb}", format_services(services))
}

fn format_services(services: &[ServiceName]) -> String {
    let noun = if services.len() == 1 { "service" } else { "services" };
    format!(
        "{noun} {}",
        format_list(services.iter().map(|service| format!("`{service}`")).collect())
    )
}

fn quoted(names: &BTreeSet<String>) -> String {
    format_list(names.iter().map(|name| format!("`{name}`")).collect())
}

/// Formats `a`, `a and b`, or `a, b and c`.
fn format_list(items: Vec<String>) -> String {
    match items.as_slice() {
        [] => String::new(),
        [one] => one.clone(),
        [all @ .., last] => format!("{} and {last}", all.join(", ")),
    }
}
