//! Words the refusals of `muster_logic` as errors of the API.

use muster_api::{ApiError, ErrorKind};
use muster_logic::revisions::next::RevisionError;
use muster_logic::volumes::protection::change::SettingsError;
use muster_logic::volumes::standby::MEMBERS_MAX;
use muster_model::limits::STANDBY_COPIES;

/// The error for a request that a host of an older version would ignore.
pub fn too_old(host: &str) -> ApiError {
    ApiError::user(format!("host `{host}` runs an older version, which cannot do this"))
        .hint("upgrade muster on all hosts and try again")
}

/// Explains why a submit cannot become a revision.
pub fn revision_error(error: RevisionError) -> ApiError {
    match error {
        RevisionError::Changed(app) => ApiError {
            kind: ErrorKind::Conflict,
            message: format!("app `{app}` was changed by somebody else in the meantime"),
            hint: Some("review the current state with `muster plan`, then try again".to_owned()),
        },
        RevisionError::UnknownApp(app) => ApiError::unknown_app(&app),
        RevisionError::AwaitsData { app, command } => ApiError::user(format!(
            "app `{app}` is waiting for its data from a backup"
        ))
        .hint(format!("continue with `muster {command}`, or give up with `muster down -p {app}`")),
        RevisionError::UnknownService { app, service } => {
            ApiError::user(format!("app `{app}` has no service `{service}`"))
        }
        RevisionError::NoRollout(service) => {
            ApiError::user(format!("service `{service}` is not being updated"))
                .hint("run `muster rollout status` to see current updates")
        }
        RevisionError::RollingBack(service) => ApiError::user(format!(
            "the update of service `{service}` is already being rolled back"
        ))
        .hint("run `muster up` to retry it"),
        RevisionError::OutdatedHost(host) => too_old(&host),
    }
}

/// Explains why `volume protect` is refused.
pub(crate) fn settings_error(error: SettingsError) -> ApiError {
    match error {
        SettingsError::OutdatedHost(host) => too_old(&host),
        SettingsError::SyncWithManualFailover => {
            ApiError::user("`--sync` needs automatic failover")
                .hint("leave out `--failover manual`, or use it with `--no-sync`")
        }
        SettingsError::SyncWithoutCopy => {
            ApiError::user("`--sync` needs a standby copy").hint("ask for at least one")
        }
        SettingsError::SyncWithoutFailover(n_hosts) => {
            let (cluster, hint) = match n_hosts {
                0 | 1 => ("a single host".to_owned(), "add two hosts, or one and a witness"),
                2 => (
                    "two hosts without a witness".to_owned(),
                    "run `muster volume witness LOCATION`, or add a third host",
                ),
                _ => (
                    format!("more than {MEMBERS_MAX} hosts"),
                    "leave out `--sync` for ordinary copies",
                ),
            };
            ApiError::user(format!("`--sync` is declined: {cluster} cannot fail over")).hint(hint)
        }
        SettingsError::Copies(copies) => ApiError::user(format!("cannot keep {copies} copies"))
            .hint(format!("use 1 to {}", STANDBY_COPIES.end())),
        SettingsError::Interval(every) => {
            ApiError::user(format!("cannot update copies every {every} s"))
                .hint("use a duration from 10 s to a day")
        }
        SettingsError::HostPath(name) => {
            ApiError::user(format!("cannot include `{name}`: it belongs to the host"))
                .hint("include the folders with the data of services")
        }
    }
}
