//! Names of images that are built, and the commands that push them. Kubernetes builds none.

use super::draft::{Draft, ManualStep};
use super::migration::BuiltImage;
use super::unit::Unit;
use crate::Objects;
use muster_compose::project::Project;

const TITLE: &str = "Images to build";

/// Returns the name under which pods pull the image that Docker Compose builds as `local`.
pub(super) fn image(draft: &mut Draft<'_>, unit: &Unit, local: &str) -> String {
    let mut remote = local.to_owned();
    let last = local.rsplit('/').next().unwrap_or(local);
    if let Some(prefix) = &draft.options.image_prefix {
        remote = format!("{}/{last}", prefix.trim_end_matches('/'));
    }
    if let Some(digest) = draft.inputs.build_digests.get(&unit.key).filter(|_| !local.contains('@'))
    {
        remote = match last.split_once(':') {
            None | Some((_, "latest")) => {
                format!("{}:{digest}", remote.trim_end_matches(":latest"))
            }
            // A pipeline may push this tag itself, so it stays until it would hide a change.
            Some(_) => {
                let first = draft
                    .choices
                    .tags
                    .entry(format!("{} {remote}", unit.key))
                    .or_insert_with(|| digest.clone());
                if draft.inputs.always_content_tags {
                    first.clear();
                }
                if first == digest { remote } else { format!("{remote}-{digest}") }
            }
        };
    }
    let reason = format!("Kubernetes does not build images: it pulls `{remote}`");
    let remedy = "build and push it as in MIGRATION.md; set your registry with `--image-prefix`";
    draft.approximated(unit, "build", reason, remedy);
    // Docker Compose knows all build options, and reads their secrets itself.
    let mut commands =
        vec![format!("{} build {}", draft.docker_compose(), shell_words::quote(&unit.key))];
    commands
        .extend((local != remote).then(|| shell_words::join(["docker", "tag", local, &remote])));
    commands.push(shell_words::join(["docker", "push", &remote]));
    let description = format!("`{}`, from the folder where you ran `muster export`:", unit.key);
    if draft.steps.insert(ManualStep {
        title: TITLE,
        description,
        command: Some(commands.join(" &&\n  ")),
    }) {
        let image = BuiltImage {
            service: unit.key.clone(),
            local: local.to_owned(),
            remote: remote.clone(),
        };
        draft.migration.images.push(image);
    }
    remote
}

/// Adds the commands for the images that only an overlay has, and warns about those that it builds differently.
pub(super) fn add_overlay_steps(
    base: &mut Objects,
    overlay: &Objects,
    base_project: &Project,
    (name, project): (&str, &Project),
) {
    base.steps.extend(overlay.steps.iter().filter(|step| step.title == TITLE).cloned());
    for (key, service) in &project.services {
        if base_project
            .services
            .get(key)
            .is_some_and(|other| other.build.is_some() && other.build != service.build)
        {
            let description = format!(
                "The overlay `{name}` changes `build` of `{key}`, and the command above builds its image. For that of the base, export with `-f` and the first file alone."
            );
            base.steps.insert(ManualStep { title: TITLE, description, command: None });
        }
    }
}
