//! Copies a folder of this machine to a new volume of the cluster.

use std::path::Path;

use tokio::sync::mpsc;

use super::upload::from_disk;
use super::{bar, warn_of_skipped};
use crate::Context;
use crate::errors::CliError;
use muster_api::FillVolume;
use muster_api::client::Client;
use muster_docker::stream_of;
use muster_files::copy::Ownership;
use muster_files::copy::pack::{PackOptions, pack};

/// Maximum number of buffered chunks.
const CHUNK_QUEUE_CAPACITY: usize = 4;

/// Creates a volume with the content of a folder.
///
/// # Errors
///
/// If a file cannot be read, or the host has a volume with this name. There is no volume then.
pub(crate) async fn fill(
    context: &Context,
    client: &Client,
    folder: &Path,
    request: &FillVolume,
) -> Result<(), CliError> {
    let (sender, input) = mpsc::channel(CHUNK_QUEUE_CAPACITY);
    let frames = client.fill(request, stream_of(input)).await?;
    let message = format!("copying `{}` to `{}`", folder.display(), request.host);
    let bar = bar(context, &message);
    // The same ids as with a bind mount.
    let packing =
        PackOptions { from: folder.to_owned(), name: None, owners: Ownership::Kept, sparse: true };
    let done = from_disk((sender, frames), move |sent| pack(&packing, sent), &bar).await;
    bar.finish_and_clear();
    warn_of_skipped(&done?, context);
    Ok(())
}
