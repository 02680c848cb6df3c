//! A program for the library of 3e3677f.

use std::error::Error;
use std::path::Path;

use muster::api::SubmitRequest;
use muster::api::client::Client;
use muster::compose::{self, LoadOptions};
use muster::kubernetes::{self, Options, RealDisk};
use muster::model::{HostId, WallSeconds};
use muster::translate::{Context, translate};

pub(super) async fn run(folder: &Path, socket: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    let environment = [("TAG".to_owned(), "1.27".to_owned())].into();
    let options =
        LoadOptions { working_directory: folder.to_owned(), environment, ..LoadOptions::default() };
    let loaded = compose::load(&options)
        .map_err(|failed| compose::render_all(&failed.diagnostics, false))?;
    let services: Vec<_> = loaded.project.services.keys().map(ToString::to_string).collect();

    let (host, at) = (HostId::new("a"), WallSeconds(1_800_000_000));
    let context = Context { host, remote: true, command: "up".to_owned(), at };
    let translation = translate(&loaded.project, &context);
    let deployments: Vec<_> =
        translation.revision.deployments.keys().map(ToString::to_string).collect();

    let export = kubernetes::export(&loaded, &RealDisk, &Options::default());
    let has_image = export.files.iter().any(|file| file.text.contains("nginx:1.27"));

    let client = Client::new(socket);
    let submitted = client.submit(&SubmitRequest::new(translation.revision, None, "up")).await?;
    let app = client.apps().await?.pop().ok_or("the cluster runs no app")?.app;
    let is_same = *client.revision(&app).await?.id() == submitted.revision;
    Ok(vec![
        format!("loaded {} with {}", loaded.project.name, services.join(", ")),
        format!(
            "translated {} with {} refusals",
            deployments.join(", "),
            translation.refusals.len()
        ),
        format!("exported the image: {has_image}"),
        format!("submitted revision {}", submitted.sequence),
        format!("the cluster runs {app}"),
        format!("the cluster has the same revision: {is_same}"),
    ])
}
