//! Takes data back from the host that it has just moved to, with the files that the move has left here.

use crate::host::{Content, Host, Place, request};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::aside::{Reason, SetAsideVolume};
use muster_logic::volumes::standby::work::lost_copy;
use muster_model::{AppName, Failure, WallSeconds, is_path_name};

/// Makes the old files the volumes again. `since` is the time of the fallback.
pub(crate) async fn install(
    host: &impl Host,
    app: &AppName,
    promotion: &StandbyPromotion,
    since: WallSeconds,
) -> Result<(), Failure> {
    for (key, spec) in &promotion.volumes {
        let name = &spec.name;
        if let Some(old) = last_moved(host, name).await?.filter(|old| old.at >= since) {
            let old = old.name();
            let is_due = match host.content(Place::Volume(&old)).await? {
                Content::Files => true,
                // Either the folder was empty, or a crash has interrupted one of its renames.
                Content::Empty => !host.exists(name).await?,
                Content::Gone => false,
            };
            if is_due {
                host.create(&request(app.as_str(), key, spec.clone())).await?;
                host.rename(Place::Volume(&old), name).await?;
            }
            if host.exists(name).await? {
                host.adopt(name).await?;
                host.remove(&old).await?;
            }
        }
        if !host.exists(name).await? || host.lacks_disk(name).await? {
            return Err(lost_copy(name));
        }
        tracing::info!(volume = name, "the volume failed over to its files from before the move");
    }
    Ok(())
}

/// Returns the newest local copy that a move has left of a folder. Docker volumes keep their names.
pub(crate) async fn last_moved(
    host: &impl Host,
    name: &str,
) -> Result<Option<SetAsideVolume>, Failure> {
    let all = host.volumes().await?.into_iter().filter(|_| is_path_name(name));
    let all = all.filter_map(|one| SetAsideVolume::of(&one.name, &one.app, &one.key));
    Ok(all.filter(|old| old.original == name && old.reason == Reason::Moved).max_by_key(|it| it.at))
}
