//! Decides which image a reference in a Compose file stands for: the one that a policy has installed since, the one
//! that `muster pull` has found, or itself.

use crate::lineage::last_good;
use crate::pulled;
use crate::services::ImageName;
use muster_logic::state::State;
use muster_model::{
    CommandKind, ContainerSpec, ImageSource, ONE_OFF_LABEL, Revision, ServiceName, normal_reference,
};

/// Returns the name of a host that would downgrade services with the next `up`, because its version is older.
pub fn outdated_host(state: &State) -> Option<&str> {
    state.hosts().find(|(_, facts)| !facts.updates_images).map(|(_, facts)| facts.name.as_str())
}

/// Completes the images of a submitted revision.
pub fn resolve(state: &State, revision: &mut Revision) {
    if revision.origin.is_rollback() {
        return;
    }
    // Only commands that read the Compose file use the digests of `muster pull`.
    let is_from_file = matches!(
        revision.origin.kind(),
        CommandKind::Up(_)
            | CommandKind::Rehearsal
            | CommandKind::Create(_)
            | CommandKind::Plan
            | CommandKind::Apply(_)
    );
    let app = revision.app.clone();
    // An older host would drop the label with the next `up`, and so replace the container.
    let may_label = outdated_host(state).is_none();
    for (service, deployment) in revision.all_deployments_mut() {
        // A one-off job uses the same image that `up` would use for its service.
        let one_off_of = deployment.container.labels.get(ONE_OFF_LABEL).map(ServiceName::new);
        let is_from_file = is_from_file || one_off_of.is_some();
        let before = last_good(state, &app, one_off_of.as_ref().unwrap_or(service));
        let before = || before.into_iter().flat_map(|before| before.containers());
        deployment.for_each_container(|container| {
            if container.image.contains('@') {
                return;
            }
            let file = normal_reference(&container.image);
            let pulled = pulled::digest(state, &file).filter(|_| is_from_file);
            if let Some(updated) = before().find(|it| supersedes(it, &file, pulled.as_ref())) {
                return copy_image(updated, container);
            }
            let Some(digest) = &pulled else { return };
            container.image = format!("{}@{digest}", container.image);
            // A label alone must not replace a container.
            let source = match before().find(|it| it.image == container.image) {
                Some(same) => same.image_source(),
                None => may_label.then_some(ImageSource { file, pulled, original: None }),
            };
            container.set_image_source(source.as_ref());
        });
    }
}

/// Returns true if a policy has chosen the image of `running` for `file`, and `muster pull` has found no newer image.
fn supersedes(running: &ContainerSpec, file: &str, pulled: Option<&String>) -> bool {
    let image = ImageName::of(running);
    running.image_source().is_some_and(|source| {
        let is_pulled_since =
            pulled.is_some() && ![source.pulled.as_ref(), image.digest.as_ref()].contains(&pulled);
        source.original.is_some()
            && source.file == file
            && (!is_pulled_since || image.to_string() != file)
    })
}

/// Copies the image settings from one container spec to another.
pub(crate) fn copy_image(from: &ContainerSpec, to: &mut ContainerSpec) {
    to.image.clone_from(&from.image);
    to.set_image_pin(from.image_pin().as_ref());
    to.set_image_source(from.image_source().as_ref());
}
