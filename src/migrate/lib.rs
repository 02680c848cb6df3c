//! Moves a running project to Kubernetes with its images and data, through the user's `kubectl`, `helm` and `docker`.
//! `muster-kubernetes` makes the objects, and the command line talks to the user.
//!
//! - `plan` is step 1, `steps` has steps 2 to 4, and `cutover` has step 5 and the rollback.
//! - `journal` keeps the progress on disk. Every step can be repeated.
//! - `source` is where the project runs today, `target` is Kubernetes, and `transfer` copies files between them.
//! - `source::locate`, `target::{checks, objects, readiness}` and `transfer::changes` decide, and have no I/O.
//!
//! The source's data is only mounted read-only, and source and target never run at the same time.

mod cutover;
mod error;
mod frontend;
mod journal;
mod plan;
mod program;
mod shell;
mod source;
mod steps;
mod target;
mod transfer;

pub use cutover::{Cutover, Summary};
pub use error::{Error, Problem, Result};
pub use frontend::{Event, Frontend};
pub use journal::{Action, Apply, Journal, Phase, Record};
pub use plan::{Plan, PlannedCopy, Request};
pub use shell::{Exit, INTERPRETER, Shell};
pub use source::docker::DockerCompose;
pub use source::{Inventory, Mounted, Place, Source, SourceKind, Storage, read_snapshot};
pub use steps::migrate;
pub use target::kubectl::Kubectl;
pub use target::pull_secret::PullSecret;
