//! Turns a standby copy into the actual volumes, and puts aside what is there under their names. Each step is a rename on
//! one file system, so volumes are complete at every moment, and the next attempt continues after a crash.

use std::path::Path;

use super::copies::{Place, volume_of};
use crate::agent::volumes::aside::{Reason, set_aside};
use crate::agent::volumes::{find, rename};
use crate::docker::{CreateVolume, Engine};
use crate::logic::operation::{Continue, Failure};

/// Makes volumes continue from a copy.
///
/// # Errors
///
/// If the copy is missing or incomplete, or a container uses a volume with the same name.
pub(in crate::agent) async fn carry_out<E: Engine>(
    engine: &E,
    app: &str,
    one: &Continue,
) -> Result<(), Failure> {
    let place = Place::find(engine, &one.copy).await?;
    let lost = || format!("this host has lost its copy `{}`", volume_of(&one.copy));
    let place = place.ok_or_else(lost)?;
    place.complete().await?.ok_or_else(lost)?;
    for (key, spec) in &one.volumes {
        let copy = place.root.join(&spec.name);
        if !exists(&copy).await? {
            // An earlier attempt has moved it.
            continue;
        }
        set_aside(engine, &spec.name, Reason::Superseded, one.at).await?;
        let volume = CreateVolume { app: app.to_owned(), key: key.clone(), spec: spec.clone() };
        engine.ensure_volume(&volume).await?;
        rename(copy, find(engine, &spec.name).await?.folder).await?;
        tracing::info!(volume = spec.name, "the volume continues from its copy on this host");
    }
    Ok(())
}

/// Removes a copy.
///
/// # Errors
///
/// If a container uses it, or Docker does not respond.
pub(in crate::agent) async fn remove_copy<E: Engine>(
    engine: &E,
    name: &str,
) -> Result<(), Failure> {
    if Place::find(engine, name).await?.is_some() {
        engine.remove_volume(&volume_of(name)).await?;
    }
    Ok(())
}

async fn exists(path: &Path) -> Result<bool, Failure> {
    let found = tokio::fs::try_exists(path).await;
    found.map_err(|error| format!("cannot read `{}`: {error}", path.display()).into())
}
