//! Updates the services whose tag has moved, like `muster up --pull always`.

use super::draft::{Draft, open_running, request};
use super::{FileProblem, ProblemSeverity};
use crate::handler::RequestContext;
use crate::{ApiError, PullImage};
use muster_model::{AppName, PullPolicy};

/// Uses the result of the last check. Only pulls if the draft is to be submitted.
pub(super) async fn update(
    cx: &RequestContext,
    app: &AppName,
    pulls: bool,
) -> Result<Draft, ApiError> {
    let (current, mut revision) = open_running(&*cx.backend, app).await?;
    let images = cx.backend.outdated_images().await?.services;
    let mut problems = Vec::new();
    for (name, deployment) in revision.all_deployments_mut() {
        let Some(found) = images.iter().find(|it| it.app == *app && it.service == *name) else {
            continue;
        };
        let mut report = |severity, text: &str| {
            let message = format!("`{name}`: {text}");
            problems.push(FileProblem {
                severity,
                message,
                hint: None,
                file: None,
                line: None,
                column: None,
            });
        };
        match (&found.problem, &found.digest, found.checked) {
            (Some(text), ..) => report(ProblemSeverity::Warning, text),
            (None, None, _) => report(ProblemSeverity::Note, "its image is not from a registry"),
            (None, Some(_), None) => {
                report(ProblemSeverity::Warning, "its image has not been checked")
            }
            (None, Some(_), Some(_)) => {}
        }
        for tag in [&found.patch, &found.minor, &found.major].into_iter().flatten() {
            report(ProblemSeverity::Note, &format!("to use the newer tag `{tag}`, edit the file"));
        }
        let Some(digest) = &found.newer_digest else { continue };
        let (image, source) =
            (deployment.container.image.clone(), deployment.container.image_source());
        let tag = image.split('@').next().unwrap_or_default();
        if source.as_ref().is_some_and(|source| source.original.is_some()) {
            report(
                ProblemSeverity::Note,
                "its update policy has chosen its image, and it is left to that",
            );
            continue;
        }
        if source.is_none() && tag != image || deployment.container.pull_policy == PullPolicy::Never
        {
            report(ProblemSeverity::Note, "the file pins its image");
            continue;
        }
        if pulls {
            cx.backend.pull_image(&cx.principal, PullImage { reference: tag.to_owned() }).await?;
        }
        deployment.for_each_container(|container| {
            if container.image == image {
                // The agent adds the pulled digest, as it will for the next `up`.
                container.image = if pulls { tag.to_owned() } else { format!("{tag}@{digest}") };
                container.set_image_pin(None);
                container.set_image_source(None);
            }
        });
    }
    let request = Some(request(revision, Some(&current), "up --pull always").retrying());
    Ok(Draft { problems, request, unplanned: Vec::new() })
}
