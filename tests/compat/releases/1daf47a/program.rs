//! A program for the library of 1daf47a, which uses the crates of its layers. It compiles with that release.

use std::error::Error;
use std::path::Path;

use muster::api::SubmitRequest;
use muster::api::client::Client;
use muster_compose::{self as compose, LoadOptions};
use muster_core::model::{HostId, WallSeconds};
use muster_kubernetes::{self as kubernetes, Options, RealDisk};
use muster_translate::{Context, translate};

pub(super) async fn run(folder: &Path, socket: &Path) -> Result<Vec<String>, Box<dyn Error>> {
    let mut report = Vec::new();
    let options = LoadOptions {
        working_directory: folder.to_owned(),
        environment: [("TAG".to_owned(), "1.27".to_owned())].into(),
        ..LoadOptions::default()
    };
    let loaded = compose::load(&options)
        .map_err(|failed| compose::render_all(&failed.diagnostics, false))?;
    for service in loaded.project.services.keys() {
        report.push(format!("loaded {} with {service}", loaded.project.name));
    }

    let context = Context {
        host: HostId::new("a"),
        remote: false,
        command: "up".to_owned(),
        at: WallSeconds(1_800_000_000),
    };
    let translation = translate(&loaded.project, &context);
    for service in translation.revision.deployments.keys() {
        report.push(format!("translated {service} with {} refusals", translation.refusals.len()));
    }

    let export = kubernetes::export(&loaded, &RealDisk, &Options::default());
    let has_image = export.files.iter().any(|file| file.text.contains("nginx:1.27"));
    report.push(format!("exported the image: {has_image}"));

    let client = Client::new(socket);
    let submitted = client.submit(&SubmitRequest::new(translation.revision, None, "up")).await?;
    report.push(format!("submitted revision {}", submitted.sequence));
    for summary in client.apps().await? {
        report.push(format!("the cluster runs {}", summary.app));
        let is_same = *client.revision(&summary.app).await?.id() == submitted.revision;
        report.push(format!("the cluster has the same revision: {is_same}"));
    }
    Ok(report)
}
