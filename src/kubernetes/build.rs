//! Commands to build and push images, as Kubernetes does not build any.

use super::draft::{Draft, ManualStep};
use super::secret_detection;
use super::unit::Unit;

/// Adds the command that builds and pushes the image of a unit.
pub(super) fn add_step(draft: &mut Draft<'_>, unit: &Unit, image: &str) {
    let Some(build) = &unit.service.build else { return };
    let context = draft.display_path(build.context.as_deref().unwrap_or("."));
    let mut args: Vec<String> = ["docker", "build", "-t", image].map(str::to_owned).into();
    let mut option = |name: &str, value: &str| {
        args.push(name.to_owned());
        args.push(value.to_owned());
    };
    if let Some(target) = &build.target {
        option("--target", target);
    }
    for platform in &build.platforms {
        option("--platform", platform);
    }
    let mut description = format!("`{image}` of `{}`", unit.key);
    for (name, value) in &build.args {
        match value {
            // The export is meant for a repository. Without a value, Docker reads the environment.
            Some(value) if secret_detection::is_variable(name, value) => {
                option("--build-arg", name);
                description += &format!("; export the secret `{name}` first");
            }
            Some(value) => option("--build-arg", &format!("{name}={value}")),
            None => option("--build-arg", name),
        }
    }
    if let Some(file) = &build.dockerfile {
        let path = match file.starts_with('/') {
            true => draft.display_path(file),
            false => format!("{}/{file}", context.trim_end_matches('/')),
        };
        // This is the default.
        if file != "Dockerfile" {
            option("-f", &path);
        }
    }
    args.push(context.clone());
    let command = match &build.dockerfile_inline {
        Some(_) => format!("docker compose build {}", unit.key),
        None => shell_words::join(&args),
    };
    let step = ManualStep {
        title: "Images to build",
        description,
        command: Some(format!("{command} && docker push {image}")),
    };
    draft.steps.insert(step);
}
