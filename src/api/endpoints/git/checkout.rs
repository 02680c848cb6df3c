//! What an agent exchanges with the process that deploys a checkout. No route has these types.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::{GitPlan, GitProject};
use crate::Submitted;
use muster_model::{AppName, SharedNetworks};
pub use muster_translate::{RepositoryFolder, RepositoryFolders};

/// Input of `muster git checkout`, which an agent runs to plan or apply a commit.
#[derive(Clone, Serialize, Deserialize)]
pub struct CheckoutJob {
    /// Folder with the files of the commit.
    pub root: PathBuf,
    /// For a confined source, the folder that becomes the root of the file system before anything is read. `root` and
    /// the socket are paths in it.
    pub jail: Option<PathBuf>,
    /// Compose files and options.
    pub project: GitProject,
    /// `None` uses the name of the Compose project. In a jail, the result then only has that name.
    pub app: Option<AppName>,
    /// The command for the app's history; `None` only plans.
    pub command: Option<String>,
    /// Whether to only load the project. The plan then has no changes.
    #[serde(default)]
    pub inspect: bool,
    /// Keys for encrypted env files, one per line.
    #[serde(default)]
    pub age_keys: String,
    /// An otherwise empty folder far enough above `root` to contain all relative paths.
    #[serde(default)]
    pub top: Option<PathBuf>,
    /// The folder in which older versions had their checkouts.
    #[serde(default)]
    pub former: Option<PathBuf>,
    /// Identifies the repository and its branch. `None` if the app may not share folders.
    #[serde(default)]
    pub repository: Option<String>,
    /// The folders of the app, and of those that it may share them with.
    #[serde(default)]
    pub known: BTreeMap<AppName, RepositoryFolders>,
}

impl fmt::Debug for CheckoutJob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep the keys out of logs.
        f.debug_struct("CheckoutJob").field("app", &self.app).finish_non_exhaustive()
    }
}

/// The output of a checkout job that has succeeded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CheckoutResult {
    /// What the commit changes.
    pub plan: GitPlan,
    /// Hash of everything that the commit deploys. Secrets affect it, so it is never shown.
    #[serde(default)]
    pub digest: String,
    /// The networks of the app.
    #[serde(default)]
    pub networks: SharedNetworks,
    /// The folders that are volumes.
    #[serde(default)]
    pub folders: RepositoryFolders,
    /// The new revision, unless the job only planned.
    pub submitted: Option<Submitted>,
}
