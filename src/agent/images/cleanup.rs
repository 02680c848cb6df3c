//! Removes images that muster pulled, copied or built on this host and that are no longer needed, and with a built
//! image also the build cache of the same age.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::event_loop::clock::wall_millis;
use crate::event_loop::core_handle::CoreHandle;
use muster_docker::EngineError;
use muster_docker::dynamic::Engine;
use muster_logic::host::image_cleanup::{Cleanup, Policy};
use muster_logic::placement::spare_images::is_built_image;
use muster_logic::state::State;
use muster_model::{AppName, WallSeconds, normal_reference};
use muster_os::write_private;
use muster_storage::space_of;

/// How often unneeded images are removed, unless they are kept for a shorter time.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(600);
const CLEANUP_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// How long the build cache is pruned after a built image was removed. The age of the image counts from the start of
/// its build, and the age of the cache from the end.
const PRUNE_PERIOD: Duration = Duration::from_secs(2 * 3600);
const FILE: &str = "images.json";

/// Images that muster pulled, copied or built on this host. The list is also saved to disk.
#[derive(Debug)]
pub(crate) struct ManagedImages {
    file: PathBuf,
    images: Mutex<Cleanup>,
}

impl ManagedImages {
    /// Reads the list from the agent's folder. If this fails, muster never removes the images that were in it.
    pub(crate) fn load(folder: &Path) -> Arc<Self> {
        let file = folder.join(FILE);
        let text = std::fs::read(&file).unwrap_or_default();
        let images = Mutex::new(serde_json::from_slice(&text).unwrap_or_default());
        Arc::new(Self { file, images })
    }

    /// Records that an image is about to be pulled, copied or built.
    pub(crate) async fn record(self: &Arc<Self>, name: &str) {
        let (name, now) = (name.to_owned(), now());
        self.update(move |images| images.note(&name, now)).await;
    }

    async fn update<T: Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(&mut Cleanup) -> T + Send + 'static,
    ) -> Option<T> {
        let this = Arc::clone(self);
        let write = move || {
            let mut images = this.images.lock().unwrap_or_else(PoisonError::into_inner);
            let before = images.clone();
            let result = change(&mut images);
            let text = serde_json::to_vec(&*images).expect("it has only strings and numbers");
            if *images != before
                && let Err(error) =
                    write_private(&this.file.with_extension("new"), &this.file, &text)
            {
                tracing::warn!(%error, "cannot store the list of images to clean up");
            }
            result
        };
        tokio::task::spawn_blocking(write).await.ok()
    }
}

fn now() -> WallSeconds {
    WallSeconds(wall_millis() / 1000)
}

/// Returns the images of all kept revisions, and the apps that need them.
pub(super) fn needed(state: &State) -> BTreeMap<String, BTreeSet<AppName>> {
    let mut needed: BTreeMap<String, BTreeSet<AppName>> = BTreeMap::new();
    for app in state.apps() {
        let revisions = state.revisions(app).flat_map(|(_, revision)| revision.all_deployments());
        for container in revisions.flat_map(|(_, deployment)| deployment.containers()) {
            let pinned = container.image_pin().into_iter().flat_map(|pin| pin.references());
            for reference in pinned.chain([normal_reference(&container.image)]) {
                needed.entry(reference).or_default().insert(app.clone());
            }
        }
    }
    needed
}

/// Periodically removes images that have not been needed for the time `keep`.
pub(crate) async fn run(
    engine: Arc<dyn Engine>,
    core: CoreHandle,
    managed: Arc<ManagedImages>,
    keep: Duration,
) {
    // Skip the first tick: an agent has more urgent work when it starts.
    let pause = keep.clamp(CLEANUP_INTERVAL_MIN, CLEANUP_INTERVAL);
    let mut ticker = tokio::time::interval_at(Instant::now() + pause, pause);
    ticker.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut prune_until = Instant::now();
    loop {
        ticker.tick().await;
        if let Err(error) = clean_up(&*engine, &core, &managed, keep, &mut prune_until).await {
            tracing::debug!(%error, "cannot clean up images");
        }
    }
}

async fn clean_up(
    engine: &dyn Engine,
    core: &CoreHandle,
    managed: &Arc<ManagedImages>,
    keep: Duration,
    prune_until: &mut Instant,
) -> Result<(), EngineError> {
    let images = engine.local_images(false).await?;
    let info = engine.info().await?;
    let folder = info.offers.containerd_folder.unwrap_or(info.folder);
    let space = tokio::task::spawn_blocking(move || space_of(&folder)).await.ok().flatten();
    // Fails if the agent is stopping.
    let Ok(needed) = core.query(|core| needed(core.state())).await else { return Ok(()) };
    let needed = needed.into_keys().collect();
    let policy = Policy { keep, space };
    let due = move |known: &mut Cleanup| known.due(now(), &images, &needed, &policy);
    let names = managed.update(due).await.unwrap_or_default();
    for name in &names {
        match engine.remove_image(name).await {
            Ok(()) => tracing::info!(image = name, "removed an unneeded image"),
            Err(error) => tracing::debug!(image = name, %error, "cannot remove an old image"),
        }
    }
    if names.iter().any(|name| is_built_image(name)) {
        *prune_until = Instant::now() + PRUNE_PERIOD;
    }
    if Instant::now() < *prune_until {
        let bytes = engine.prune_build_cache(Duration::from_secs(policy.seconds())).await?;
        tracing::debug!(bytes, "pruned the build cache");
    }
    Ok(())
}
