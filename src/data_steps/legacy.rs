//! Rolls back an interrupted legacy move on its target.

use std::time::Duration;

use crate::host::{Content, Host, Place};
use muster_logic::volumes::aside::Reason;
use muster_logic::volumes::{handover, moves};
use muster_model::{Failure, is_path_name};

/// Removes a partial copy in [`handover::cancelled`], which tells the source that it still has the current copy.
pub async fn cancel_move(host: &impl Host, name: &str) -> Result<(), Failure> {
    let _lock = host.lock(name, Duration::ZERO).await?;
    let (volume, copy) = (name.to_owned(), moves::incoming(name));
    let is_cancelled =
        host.query(move |core| handover::cancelled(&core.view()).contains(&volume)).await?;
    let all = host.volumes().await?;
    let labels =
        |name: &str| all.iter().find(|one| one.name == name).map(|one| (&one.app, &one.key));
    if !is_cancelled
        || labels(&copy).is_none()
        || labels(name).is_some() && labels(name) != labels(&copy)
    {
        return Ok(());
    }
    if labels(name).is_some() {
        // After a failed or interrupted install, leftovers must not be mistaken for the volume.
        let is_installed = host.content(Place::Volume(&copy)).await? != Content::Files;
        if host.content(Place::Volume(name)).await? != Content::Files {
            host.remove(name).await?;
        } else if is_installed {
            host.adopt(name).await?;
        } else if is_path_name(name) {
            host.release(name).await?;
        } else {
            host.set_aside(name, Reason::Incomplete, host.now().await).await?;
        }
    }
    host.remove(&copy).await?;
    host.observe().await;
    Ok(())
}
