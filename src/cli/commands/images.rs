//! `muster images`.

use super::image::short_id;
use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliResult, Outcome};
use crate::ui::format::{self, Format};
use crate::ui::reconnect::warn_unresponsive;
use crate::ui::show::{self, Column};
use muster_api::{ClusterImages, ReplicaView};
use muster_model::{normal_reference, split_tag};

/// List the images of an app's containers
#[derive(Debug, clap::Args)]
pub(crate) struct ImagesArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// `table`, `json`, or a template such as `{{.Repository}}`
    #[arg(long, value_name = "FORMAT", default_value = "table", value_parser = format::parse)]
    format: Format,
    /// Only list images of these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// The image of a container.
#[derive(Debug, serde::Serialize)]
#[serde(rename_all = "PascalCase")]
struct ContainerImage {
    #[serde(rename = "ID")]
    id: String,
    container_name: String,
    repository: String,
    tag: String,
    host: String,
    size: u64,
    created: String,
}

pub(crate) async fn run(args: ImagesArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let app = load::app_name(&global.merge(args.project))?;
    let client = context.client();
    let (detail, images) = (client.app(&app).await?, client.images().await?);
    let is_wanted = |replica: &&ReplicaView| {
        args.services.is_empty()
            || args.services.iter().any(|s| s == replica.replica.service.as_str())
    };
    let replicas = detail.replicas.iter().filter(is_wanted);
    let used: Vec<_> = replicas.filter_map(|replica| image_of(replica, &images)).collect();
    if args.format == Format::Json {
        // Docker Compose prints a single array.
        return context.finish_with_json(&used);
    }
    let rows: Vec<format::Row> = used.iter().map(fields).collect();
    if !context.json && !context.quiet() && format::print(&args.format, &rows, context)? {
        return Ok(Outcome::Done);
    }
    let columns =
        ["CONTAINER", "HOST", "REPOSITORY", "TAG", "IMAGE ID", "SIZE", "CREATED"].map(Column::new);
    let row = |image: &ContainerImage| {
        vec![
            image.container_name.clone(),
            image.host.clone(),
            image.repository.clone(),
            image.tag.clone(),
            short_id(&image.id),
            show::decimal_bytes(image.size),
            image.created.clone(),
        ]
    };
    context.print_list(&used, |image| &image.id, &columns, row)?;
    warn_unresponsive(&context.printer, &images.silent);
    Ok(Outcome::Done)
}

fn fields(used: &ContainerImage) -> format::Row {
    let ContainerImage { id, container_name, repository, tag, host, size, created } = used;
    format::row([
        ("ID", id.clone().into()),
        ("ContainerName", container_name.clone().into()),
        ("Repository", repository.clone().into()),
        ("Tag", tag.clone().into()),
        ("Host", host.clone().into()),
        ("Size", (*size).into()),
        ("Created", created.clone().into()),
    ])
}

/// Returns the image that a replica's container uses, or `None` if its host did not respond.
fn image_of(replica: &ReplicaView, images: &ClusterImages) -> Option<ContainerImage> {
    let host = images.hosts.iter().find(|host| host.host == replica.host)?;
    let view = host.images.iter().find(|view| view.image.is_called(&replica.image))?;
    let reference = normal_reference(&replica.image);
    let (repository, tag) = reference.split_once('@').unwrap_or_else(|| split_tag(&reference));
    Some(ContainerImage {
        id: view.image.id.clone(),
        container_name: replica.container.clone()?,
        repository: repository.to_owned(),
        tag: tag.to_owned(),
        host: replica.host.clone(),
        size: view.image.size,
        created: show::time(view.image.created.0),
    })
}
