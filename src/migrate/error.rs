//! Why a migration is refused or fails, and what to do about it.

use std::fmt::Display;

/// The result of a part of a migration.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// All problems that ended a migration.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Error {
    /// The first problem is the cause.
    pub problems: Vec<Problem>,
    /// The last output of a build or of pods.
    pub excerpt: Option<String>,
}

impl Error {
    /// Returns the error "cannot `action`: `cause`".
    pub fn failed(action: impl Display, cause: impl Display) -> Self {
        Problem::Failed { action: action.to_string(), cause: cause.to_string() }.into()
    }

    /// Fails if there are problems.
    pub(crate) fn check(mut problems: Vec<Problem>) -> Result<()> {
        problems.dedup();
        if problems.is_empty() { Ok(()) } else { Err(Self { problems, excerpt: None }) }
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Self {
        Self { problems: vec![problem], excerpt: None }
    }
}

/// One reason for a refusal or failure.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Problem {
    #[error("cannot run `{program}`: {cause}")]
    Spawn { program: String, cause: String },
    #[error("cannot {action}: {cause}")]
    Failed { action: String, cause: String },
    #[error("cannot use the Kubernetes context `{context}`: {cause}")]
    Unreachable { context: String, cause: String },
    #[error("cannot {action} within {seconds} s")]
    Timeout { action: String, seconds: u64 },
    #[error("another `muster migrate` is using `{folder}`")]
    Locked { folder: String },
    #[error("cannot read the progress in `{path}`: {cause}")]
    DamagedJournal { path: String, cause: String },
    #[error(
        "the output folder belongs to the migration of `{project}` to namespace `{namespace}` of \
         the cluster that context `{context}` named"
    )]
    OtherTarget { project: String, context: String, namespace: String },
    #[error("project `{project}` has no containers or volumes in Docker, and is not a muster app")]
    NotFound { project: String },
    #[error("project `{project}` runs both under Docker Compose and on muster")]
    TwoSources { project: String },
    #[error("app `{app}` follows a Git branch, so the next commit would start it again")]
    FollowsGit { app: String },
    #[error("host `{host}` is not responding, and may hold some of the project's data")]
    SilentHost { host: String },
    #[error("the one-off container `{name}` is running")]
    OneOff { name: String },
    #[error("service `{service}` is running, but is not enabled in the Compose file")]
    NotExported { service: String },
    #[error(
        "volume `{name}` of service `{service}` has data, but no claim in the export, so it \
         would be left behind"
    )]
    LeftBehind { name: String, service: String },
    #[error("service `{service}` writes to `{name}`, which has no claim in the export")]
    NotInFile { name: String, service: String },
    #[error("service `{service}` writes to `{name}`, but its pods would mount that path of a node")]
    HostPath { name: String, service: String },
    #[error("{writer} can write to `{name}`, and its later changes would be left behind")]
    OtherWriter { name: String, writer: String },
    #[error("`{name}` has separate copies ({places}), but becomes one claim")]
    SeveralCopies { name: String, places: String },
    #[error("`--leave-behind {name}` matches none of the project's volumes or paths")]
    UnknownData { name: String },
    #[error("the data for claim `{claim}` takes {needed_mib} MiB, but the claim has `{size}`")]
    TooLarge { claim: String, needed_mib: u64, size: String },
    #[error("{user} would include the export in `{folder}`, which has secrets")]
    ExportInData { folder: String, user: String },
    #[error("the image of service `{service}` is built, but has no registry")]
    NoRegistry { service: String },
    #[error("the cluster runs Kubernetes {version}, but the objects need 1.{minor_min} or newer")]
    OldVersion { version: String, minor_min: u32 },
    #[error("the cluster has no {kind} class `{name}`")]
    NoClass { kind: String, name: String, known: String },
    #[error("the cluster has no default {kind} class")]
    NoDefaultClass { kind: String, known: String },
    #[error(
        "the namespace enforces the Pod Security level `{enforced}`, but the migration needs \
         `{needed}`"
    )]
    PodSecurity { enforced: String, needed: String },
    #[error("the project needs {needed} of `{resource}`, but quota `{quota}` has {left} left")]
    Quota { quota: String, resource: String, needed: String, left: String },
    #[error("the cluster rejects the project: {cause}")]
    Rejected { cause: String },
    #[error("the project needs `{object}`, which the namespace does not have")]
    Expected { object: String },
    #[error("`{object}` already exists in the namespace, and this migration did not create it")]
    Exists { object: String },
    #[error(
        "the project may have gone live on claim `{claim}`, so it can have newer data than the \
         source"
    )]
    ClaimLive { claim: String, kubectl: String },
    #[error("claim `{claim}` has data that this migration did not put there")]
    ClaimHasData { claim: String },
    #[error("pod `{pod}` mounts claim `{claim}`")]
    ClaimInUse { claim: String, pod: String },
    #[error("claim `{claim}` was deleted or replaced after the copy")]
    ClaimLost { claim: String },
    #[error("cannot push `{image}`: {cause}")]
    Push { image: String, cause: String },
    #[error("the cluster cannot pull `{image}`: {cause}")]
    Pull { image: String, cause: String },
    #[error("the pod that {purpose} did not start: {cause}")]
    PodPending { purpose: String, cause: String },
    #[error("the copy of `{name}` differs from the source at `{path}`")]
    Mismatch { name: String, path: String },
    #[error("`{path}` in `{name}` changed after the project had stopped")]
    StillWritten { name: String, path: String },
    #[error("the project's containers changed during the migration")]
    SourceChanged,
    #[error("the source was started or changed after its data had been copied")]
    SourceRestarted,
    #[error("the target did not become ready: {workloads}")]
    NotReady { workloads: String },
    #[error("the project was migrated, but is not ready on Kubernetes now: {workloads}")]
    Gone { workloads: String },
    #[error("a mounted file or folder no longer matches the claims in the plan")]
    MountsChanged,
    #[error("the source's containers no longer exist")]
    SourceRemoved,
    #[error("the source's volume `{name}` no longer exists, so only the target has its data")]
    SourceVolumeLost { name: String },
    #[error("the source is still stopped")]
    SourceStopped,
    /// An error of a [`Source`](crate::Source) or [`Frontend`](crate::Frontend) of the caller.
    #[error("{message}")]
    Caller { message: String, hint: Option<String>, is_external: bool },
}

impl Problem {
    /// Returns true if a cluster or this machine has failed, rather than the project or the options.
    pub fn is_external(&self) -> bool {
        matches!(
            self,
            Self::Failed { .. }
                | Self::Timeout { .. }
                | Self::SilentHost { .. }
                | Self::PodPending { .. }
                | Self::Mismatch { .. }
                | Self::Caller { is_external: true, .. }
        )
    }

    /// Returns what to do next.
    pub fn hint(&self) -> Option<String> {
        let hint: &str = match self {
            Self::Spawn { program, .. } => &format!("install `{program}`, or add it to `PATH`"),
            Self::Failed { .. } => return None,
            Self::Unreachable { context, .. } => &format!(
                "check it with `kubectl --context {context} version`, or list all with `kubectl \
                 config get-contexts`"
            ),
            Self::Timeout { .. } => "check the connection, then run the command again",
            Self::Locked { .. } => "wait until it has ended",
            Self::DamagedJournal { .. } => {
                "restore the file; without it, check by hand whether the source or the target \
                 has the newest data"
            }
            Self::OtherTarget { .. } => {
                "use the same project, `--kube-context` and `--namespace`; undo that migration \
                 with `--rollback` before you start another"
            }
            Self::NotFound { .. } => {
                "choose it with `-p` or `--context`; for a project without data, use `muster \
                 export`"
            }
            Self::TwoSources { .. } => "stop the one that you do not want to migrate",
            Self::FollowsGit { app } => {
                &format!("run `muster git rm {app}` first; the app keeps running")
            }
            Self::SilentHost { .. } => {
                "try again when it is back, or remove it with `muster host forget`"
            }
            Self::OneOff { .. } => "wait until it has ended, or stop it",
            Self::NotExported { .. } => {
                "use the same `-f` and `--profile` as for `up`, or stop the service"
            }
            Self::LeftBehind { name, .. } if name.contains(':') => &format!(
                "add the path to the service's `volumes` and run one replica, or start without \
                 the data with `--leave-behind {name}`"
            ),
            Self::LeftBehind { name, .. } | Self::HostPath { name, .. } => &format!(
                "move the data to a named volume, or start without it with `--leave-behind \
                 {name}`"
            ),
            Self::NotInFile { name, .. } => &format!(
                "use the same `-f`, `--env-file` and `--profile` as for `up`, or start without \
                 it with `--leave-behind {name}`"
            ),
            Self::OtherWriter { name, .. } => &format!(
                "stop or remove it first, or do not copy the data with `--leave-behind {name}`"
            ),
            Self::SeveralCopies { name, .. } => {
                &format!("keep one copy, or do not copy the data with `--leave-behind {name}`")
            }
            Self::UnknownData { .. } => "use a name that `--dry-run` shows",
            Self::TooLarge { .. } => {
                "raise `--volume-size`; if the claim already exists, expand it"
            }
            Self::ExportInData { .. } => {
                "choose another folder with `-o`; for an image, you can also add it to \
                 `.dockerignore`"
            }
            Self::NoRegistry { .. } => {
                "choose one that the cluster can reach, such as `--image-prefix \
                 registry.example.org/team`"
            }
            Self::OldVersion { .. } => "upgrade the cluster",
            Self::NoClass { kind, known, .. } | Self::NoDefaultClass { kind, known } => {
                &format!("choose one with `--{kind}-class`; the cluster has: {known}")
            }
            Self::PodSecurity { needed, .. } => &format!(
                "label the namespace with `pod-security.kubernetes.io/enforce={needed}`, or \
                 choose another with `--namespace`"
            ),
            Self::Quota { .. } => "raise the quota, or lower `--volume-size` or `deploy.resources`",
            Self::Rejected { .. } => {
                "change the Compose file or the options, or ask the administrator of the \
                 cluster"
            }
            Self::Expected { .. } => "create it first",
            Self::Exists { .. } => {
                "choose another namespace with `--namespace`, or delete it if no app needs it"
            }
            Self::ClaimLive { claim, kubectl } => &format!(
                "choose another namespace; to discard the claim's data, run `{kubectl} \
                 delete pvc {claim}`"
            ),
            Self::ClaimHasData { .. } => {
                "choose another namespace, delete the claim, or keep its data with \
                 `--leave-behind`"
            }
            Self::ClaimInUse { .. } => {
                "choose another namespace with `--namespace`, or stop that pod if the claim is unused"
            }
            Self::ClaimLost { .. } => {
                "start the source again with `--rollback`, then repeat the migration"
            }
            Self::Push { .. } => "check `--image-prefix`, and log in with `docker login`",
            Self::Pull { .. } => {
                "check that the nodes reach its registry; for a private one, run `docker login` \
                 here, or use `--pull-secret`"
            }
            Self::PodPending { .. } => {
                "check the storage class and the free capacity of the nodes, or raise \
                 `--timeout`"
            }
            Self::Mismatch { .. } => {
                "check that nothing else writes to either, and that the storage class keeps \
                 owners, modes and links"
            }
            Self::StillWritten { .. } => {
                "stop the program that writes to it, then run the command again"
            }
            Self::SourceChanged => "run the command again",
            Self::SourceRestarted => "stop the target with `--rollback`, then repeat the migration",
            Self::NotReady { .. } => {
                "fix the cause or raise `--timeout`, then run the command again"
            }
            Self::Gone { .. } => {
                "apply the export as its MIGRATION.md describes, or return to the old data of \
                 the source with `--rollback`"
            }
            Self::MountsChanged => {
                "run the command again, on the host with these files and as a user who can read them"
            }
            Self::SourceRemoved => {
                "if its data still exists, create them with `docker compose create` or `muster \
                 create`, and run the command again"
            }
            Self::SourceVolumeLost { .. } => "keep the target, or restore the volume first",
            Self::SourceStopped => {
                "run the command again to continue, or add `--rollback` to stop the target and \
                 start the source"
            }
            Self::Caller { hint, .. } => hint.as_ref()?,
        };
        Some(hint.to_owned())
    }
}
