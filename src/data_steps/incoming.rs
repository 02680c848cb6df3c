//! The temporary volume that receives data. Its content is renamed into the actual volume once it is complete, so the
//! actual volume never has part of the data.

use crate::host::{Content, Host, Place};
use muster_docker::CreateVolume;
use muster_logic::volumes::moves::incoming;
use muster_model::{Failure, VOLUME_EXISTS, VolumeSpec, is_path_name};

/// Returns true if a volume has a temporary volume. A volume of the user with that name has other labels.
pub async fn exists(host: &impl Host, volume: &CreateVolume) -> Result<bool, Failure> {
    let (name, all) = (incoming(&volume.spec.name), host.volumes().await?);
    // A shared folder is labelled with whichever app ordered the move.
    let is_own = |app: &String| *app == volume.app || is_path_name(&name);
    Ok(all.iter().any(|one| one.name == name && is_own(&one.app) && one.key == volume.key))
}

/// Returns true if there is a temporary volume whose content has not been renamed yet.
pub async fn has_content(host: &impl Host, volume: &CreateVolume) -> Result<bool, Failure> {
    let name = &volume.spec.name;
    if !exists(host, volume).await? {
        return Ok(false);
    }
    Ok(match host.content(Place::Volume(&incoming(name))).await? {
        Content::Gone => false,
        // A single file leaves its folder behind.
        Content::Empty => !(is_path_name(name) && host.exists(name).await?),
        Content::Files => true,
    })
}

/// Creates the temporary volume unless it exists. Returns its name.
pub async fn create(host: &impl Host, volume: &CreateVolume) -> Result<String, Failure> {
    if !has_content(host, volume).await? {
        remove(host, volume).await?;
    }
    let name = incoming(&volume.spec.name);
    let spec = VolumeSpec { name: name.clone(), ..volume.spec.clone() };
    host.create(&CreateVolume { spec, ..volume.clone() }).await?;
    match exists(host, volume).await? {
        true => Ok(name),
        false => Err(format!("the copy needs the name `{name}`, but another volume has it").into()),
    }
}

/// Like [`create`], but fails if the actual volume could not be installed later.
pub async fn reserve(host: &impl Host, volume: &CreateVolume) -> Result<String, Failure> {
    let name = &volume.spec.name;
    if is_path_name(name) {
        if let Some(reason) = host.conflict(name).await? {
            return Err(format!("`{name}` {reason}").into());
        }
        // An entry for an empty or deleted folder must not pass for the complete copy.
        host.release(name).await?;
    } else if host.exists(name).await? {
        return Err(format!("this host {VOLUME_EXISTS} `{name}`").into());
    }
    create(host, volume).await
}

/// Deletes the temporary volume, if there is one.
pub async fn remove(host: &impl Host, volume: &CreateVolume) -> Result<(), Failure> {
    if exists(host, volume).await? {
        host.remove(&incoming(&volume.spec.name)).await?;
    }
    Ok(())
}

/// Renames the complete content into the actual volume, unless an earlier attempt has, and removes the temporary
/// volume.
pub async fn install(host: &impl Host, volume: &CreateVolume) -> Result<(), Failure> {
    let name = &volume.spec.name;
    if has_content(host, volume).await? {
        host.create(volume).await?;
        host.rename(Place::Volume(&incoming(name)), name).await?;
    } else if !host.exists(name).await? {
        return Err(format!("the copy of `{name}` has disappeared").into());
    } else if !exists(host, volume).await? {
        return Ok(());
    }
    host.adopt(name).await?;
    remove(host, volume).await
}
