//! Copies individual files to any paths in a container, as one archive.

use std::path::PathBuf;

use indicatif::ProgressBar;

use super::upload::from_disk;
use super::wire::Replicas;
use crate::errors::CliError;
use muster_api::client::Client;
use muster_files::copy::pack::pack_each;
use muster_model::{AppName, ServiceName};

/// Writes files, links and folders into a replica. Each item has the path on this machine and the absolute path in the
/// container. Missing folders are created. Skips files that cannot be read, and returns the reasons.
///
/// # Errors
///
/// If the archive cannot be sent or extracted. Some files may have been written.
pub(crate) async fn write_each(
    client: &Client,
    (app, service, index): (&AppName, &ServiceName, u32),
    items: Vec<(PathBuf, String)>,
) -> Result<Vec<CliError>, CliError> {
    let replicas = Replicas { client: client.clone(), app: app.clone(), service: service.clone() };
    let upload = replicas.write(index, "/".to_owned()).await?;
    let items: Vec<(PathBuf, String)> = items
        .into_iter()
        .map(|(full, target)| (full, target.trim_start_matches('/').to_owned()))
        .collect();
    let skipped =
        from_disk(upload, move |sent| pack_each(&items, sent), &ProgressBar::hidden()).await?;
    Ok(skipped.into_iter().map(CliError::from).collect())
}
