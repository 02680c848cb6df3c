//! Hides the content of secrets in revisions from viewers. They can see everything else, including environment
//! variables.

use super::Me;
use crate::model::{
    AppName, Deployment, FileSpec, ProjectRole, Revision, SealedRevision, ServiceName,
};

/// Returns the revision as a client may see it. For viewers, secrets are empty, and fields that only newer versions know
/// are removed, as they might contain secrets.
pub(super) fn shown_to(me: &Me, revision: SealedRevision) -> SealedRevision {
    if !are_hidden_from(me, &revision.app) {
        return revision;
    }
    let mut revision = Revision::clone(&revision);
    for file in secrets(&mut revision) {
        file.content.clear();
    }
    revision.into()
}

/// Restores the hidden secrets in a revision that a viewer submits for comparison, so that they do not count as
/// changes. This reveals nothing.
pub(super) fn put_back(
    revision: SealedRevision,
    current: Option<&SealedRevision>,
) -> SealedRevision {
    let Some(current) = current else { return revision };
    let mut revision = Revision::clone(&revision);
    for (name, deployment) in all(&mut revision) {
        let Some(known) = current.deployment(name) else { continue };
        // The agent adds the content of external secrets.
        let own = deployment.files_mut().filter(|(_, file)| file.secret && file.external.is_none());
        for (step, file) in own {
            let same = |known: &&FileSpec| known.secret && known.target == file.target;
            if let Some(known) = known.files(step).iter().find(same)
                && file.content.is_empty()
            {
                file.content.clone_from(&known.content);
            }
        }
    }
    revision.into()
}

/// Returns true if secrets are hidden from a client. Deployers could read them in the containers anyway.
pub(super) fn are_hidden_from(me: &Me, app: &AppName) -> bool {
    !me.has(app, ProjectRole::Deployer)
}

fn secrets(revision: &mut Revision) -> impl Iterator<Item = &mut FileSpec> {
    let files = all(revision).flat_map(|(_, deployment)| deployment.files_mut());
    files.map(|(_, file)| file).filter(|file| file.secret)
}

/// Returns every deployment, including those of jobs.
fn all(revision: &mut Revision) -> impl Iterator<Item = (&ServiceName, &mut Deployment)> {
    let jobs = revision.jobs.iter_mut().map(|(name, job)| (name, &mut job.deployment));
    revision.deployments.iter_mut().chain(jobs)
}
