//! Client for the Docker Engine API, version 1.41 (Engine 20.10) and later. The only user of bollard. Makes no
//! decisions, and keeps no state except for caches.

mod compose;
mod containers;
mod copy;
mod direct_write;
mod error;
mod exec;
mod files;
mod hijack;
mod images;
mod interactive;
mod lans;
mod local_volumes;
mod logs;
mod networks;
mod read_ahead;
mod reload;
mod secrets;
mod session;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use self::containers::stop_tracker::StopRequests;
use self::containers::usage::UsageReader;
use self::containers::{InspectCache, names, pause, signals};
use self::hijack::PendingAttaches;
use self::images::{build, cache, layers, local, registries, versions};
use self::networks::compose_networks;
use self::secrets::SecretFolder;
use self::session::Daemon;
use super::{
    BoxStream, BuildEvent, BuildImage, Console, ConsoleTarget, CreateContainer, CreateNetwork,
    CreateVolume, Engine, EngineError, EngineInfo, Exec, ExecEnd, ImageExport, ImageInfo,
    ImageOutline, Labelled, LogChunk, LogOptions, Program, RegistryImage, VolumeInfo,
};
use muster_model::{
    Container, FileSpec, Hook, ImageVersions, LanNetwork, LocalImage, LocalVolume, NewFiles,
    PathStat, RegistryLogin, Resize, Subnets, TerminalSize, Usage,
};

/// A Docker daemon behind a Unix socket.
#[derive(Debug, Clone)]
pub struct DockerApi {
    daemon: Arc<Daemon>,
    /// Root folder of the daemon's mount namespace.
    root: PathBuf,
    cache: Arc<InspectCache>,
    attaches: Arc<PendingAttaches>,
    secrets: Arc<SecretFolder>,
    stops: Arc<StopRequests>,
    usage: Arc<UsageReader>,
}

impl DockerApi {
    /// Accepts `unix:///path` or an absolute path. Does not connect yet: the daemon may start later, or change its
    /// version.
    ///
    /// # Errors
    /// [`EngineError::Unreachable`] if the address has another form.
    pub fn connect(address: &str) -> Result<Self, EngineError> {
        Self::connect_below(Path::new("/"), address)
    }

    /// Like [`DockerApi::connect`], for a daemon in another mount namespace whose root folder is `root`.
    ///
    /// # Errors
    /// See [`DockerApi::connect`].
    pub fn connect_below(root: &Path, address: &str) -> Result<Self, EngineError> {
        let path = address.strip_prefix("unix://").unwrap_or(address);
        if !path.starts_with('/') {
            return Err(EngineError::Unreachable {
                socket: address.to_owned(),
                detail: "use an address of the form `unix:///path`".to_owned(),
            });
        }
        Ok(Self {
            daemon: Arc::new(Daemon::new(path)),
            root: root.to_owned(),
            cache: Arc::default(),
            attaches: Arc::default(),
            secrets: Arc::new(SecretFolder::new(root)),
            stops: Arc::default(),
            usage: Arc::default(),
        })
    }
}

/// Additional information about Docker for diagnostics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EngineReport {
    /// Version such as `20.10.24`.
    pub version: String,
    /// The API version in use, such as `1.41`.
    pub api_version: String,
    /// Whether containers keep running while the daemon is down.
    pub live_restore: bool,
    /// Version of the kernel's control groups: `1` or `2`.
    pub cgroups: String,
    /// Warnings reported by the daemon.
    pub warnings: Vec<String>,
    /// Docker's data folder, which has the volumes.
    pub folder: String,
}

impl DockerApi {
    /// Queries the daemon for diagnostics.
    ///
    /// # Errors
    /// If it does not respond, or supports no suitable API version.
    pub async fn report(&self) -> Result<EngineReport, EngineError> {
        session::report(&self.daemon).await
    }
}

impl Engine for DockerApi {
    async fn info(&self) -> Result<EngineInfo, EngineError> {
        session::info(&self.daemon).await
    }

    async fn containers(&self) -> Result<Vec<Container>, EngineError> {
        // Containers are also listed periodically, whatever happens.
        self.attaches.sweep();
        let mut containers = containers::list(&self.daemon, &self.cache).await?;
        self.usage.retain(&containers);
        for container in &mut containers {
            container.files = self.secrets.spec_of(container);
            container.was_stopped = container.state.exit_code().is_some()
                && self.stops.requested_since(&container.id, container.started);
        }
        Ok(containers)
    }

    async fn await_object_change(&self) -> Result<bool, EngineError> {
        logs::await_object_change(&self.daemon).await
    }

    fn changes(&self) -> BoxStream<()> {
        logs::changes(Arc::clone(&self.daemon), Arc::clone(&self.stops))
    }

    async fn ensure_network(&self, network: &CreateNetwork) -> Result<(), EngineError> {
        networks::ensure(&self.daemon, network).await
    }

    async fn adapt_networks(&self, subnets: &Subnets) -> Result<(), EngineError> {
        networks::adapt(&self.daemon, subnets).await
    }

    async fn remove_network(&self, name: &str) -> Result<(), EngineError> {
        if let Err(error) = lans::prune(&self.daemon).await {
            tracing::debug!(%error, "cannot remove unused LAN networks");
        }
        compose_networks::remove(&self.daemon, name).await
    }

    async fn networks(&self) -> Result<Vec<Labelled>, EngineError> {
        networks::list(&self.daemon).await
    }

    async fn ensure_volume(&self, volume: &CreateVolume) -> Result<(), EngineError> {
        networks::ensure_volume(&self.daemon, volume).await
    }

    async fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        networks::remove_volume(&self.daemon, name).await
    }

    async fn discard_volume(&self, name: &str) -> Result<(), EngineError> {
        networks::discard_volume(&self.daemon, name).await
    }

    async fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, EngineError> {
        networks::volume(&self.daemon, name).await
    }

    async fn volumes(&self) -> Result<Vec<Labelled>, EngineError> {
        networks::list_volumes(&self.daemon).await
    }

    async fn local_volumes(&self, with_size: bool) -> Result<Vec<LocalVolume>, EngineError> {
        local_volumes::list(&self.daemon, with_size).await
    }

    async fn volume_users(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        local_volumes::users(&self.daemon, name).await
    }

    async fn volume_writers(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        local_volumes::writers(&self.daemon, name).await
    }

    async fn image(&self, reference: &str) -> Result<Option<ImageInfo>, EngineError> {
        images::inspect(&self.daemon, reference).await
    }

    async fn images(&self) -> Result<BTreeSet<String>, EngineError> {
        images::list(&self.daemon).await
    }

    async fn image_versions(&self) -> Result<ImageVersions, EngineError> {
        versions::list(&self.daemon).await
    }

    async fn lan_networks(&self) -> Result<BTreeMap<String, LanNetwork>, EngineError> {
        lans::list_unmanaged(&self.daemon).await
    }

    async fn registries(&self) -> Result<crate::Registries, EngineError> {
        registries::settings(&self.daemon).await
    }

    async fn build_cache_size(&self) -> Result<u64, EngineError> {
        cache::size(&self.daemon).await
    }

    async fn prune_build_cache(&self, unused_for: std::time::Duration) -> Result<u64, EngineError> {
        cache::prune(&self.daemon, unused_for).await
    }

    async fn pull(
        &self,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<(), EngineError> {
        images::pull(&self.daemon, reference, login).await
    }

    async fn check_login(&self, login: &RegistryLogin) -> Result<(), EngineError> {
        registries::check_login(&self.daemon, login).await
    }

    async fn registry_image(
        &self,
        reference: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<RegistryImage, EngineError> {
        images::registry_image(&self.daemon, reference, login).await
    }

    async fn local_images(&self, with_own_size: bool) -> Result<Vec<LocalImage>, EngineError> {
        local::list(&self.daemon, with_own_size).await
    }

    async fn remove_image(&self, name: &str) -> Result<(), EngineError> {
        local::remove(&self.daemon, name).await
    }

    async fn push(
        &self,
        image: &str,
        target: &str,
        login: Option<&RegistryLogin>,
    ) -> Result<(), EngineError> {
        local::push(&self.daemon, (image, target), login).await
    }

    fn save_image(&self, reference: &str) -> BoxStream<Result<Bytes, EngineError>> {
        images::save(Arc::clone(&self.daemon), reference.to_owned())
    }

    async fn export_image(&self, reference: &str) -> Result<ImageExport, EngineError> {
        layers::export(&self.daemon, self.root.clone(), reference).await
    }

    async fn missing_layers(&self, image: &ImageOutline) -> Result<BTreeSet<usize>, EngineError> {
        layers::missing(&self.daemon, self.root.clone(), image.layers.clone()).await
    }

    async fn load_image(&self, tar: BoxStream<Bytes>) -> Result<(), EngineError> {
        images::load(&self.daemon, tar).await
    }

    fn build_image(
        &self,
        build: BuildImage,
        logins: Vec<RegistryLogin>,
        context: BoxStream<Bytes>,
    ) -> BoxStream<Result<BuildEvent, EngineError>> {
        build::build(Arc::clone(&self.daemon), build, logins, context)
    }

    async fn run(&self, container: &CreateContainer) -> Result<String, EngineError> {
        let own = (&*self.cache, &*self.attaches, &*self.secrets);
        let container = compose_networks::with_docker_names(&self.daemon, container).await?;
        containers::run(&self.daemon, own, &container, true).await
    }

    async fn write_secrets(&self, id: &str, secrets: &[FileSpec]) -> Result<(), EngineError> {
        containers::write_secrets(&self.daemon, &self.secrets, id, secrets).await
    }

    async fn start(&self, id: &str) -> Result<(), EngineError> {
        containers::start(&self.daemon, &self.cache, id).await
    }

    async fn resize(&self, id: &str, to: &Resize) -> Result<(), EngineError> {
        containers::resize(&self.daemon, &self.cache, id, to).await
    }

    async fn reload(&self, id: &str, files: &NewFiles) -> Result<(), EngineError> {
        reload::reload(&self.daemon, &self.secrets, id, files).await
    }

    async fn stop_within(&self, id: &str, timeout: Option<u32>) -> Result<(), EngineError> {
        signals::stop(&self.daemon, id, timeout).await
    }

    async fn pause(&self, id: &str, paused: bool) -> Result<(), EngineError> {
        pause::set(&self.daemon, id, paused).await
    }

    async fn signal(&self, id: &str, signal: &str) -> Result<(), EngineError> {
        signals::send(&self.daemon, id, signal).await
    }

    async fn rename(&self, id: &str, name: &str) -> Result<(), EngineError> {
        names::rename(&self.daemon, id, name).await
    }

    async fn remove(&self, id: &str) -> Result<(), EngineError> {
        drop(self.attaches.take(id));
        containers::remove(&self.daemon, &self.secrets, id).await
    }

    async fn exec(&self, id: &str, exec: &Exec) -> Result<ExecEnd, EngineError> {
        exec::run(&self.daemon, id, exec).await
    }

    async fn open(&self, id: &str, program: &Program) -> Result<Console, EngineError> {
        interactive::open(&self.daemon, id, program).await
    }

    async fn launch(&self, id: &str, hook: &Hook) -> Result<(), EngineError> {
        interactive::launch(&self.daemon, id, hook).await
    }

    async fn attach(&self, id: &str) -> Result<Option<Console>, EngineError> {
        Ok(interactive::attach(&self.daemon, &self.attaches, id))
    }

    async fn resize_terminal(
        &self,
        target: &ConsoleTarget,
        size: TerminalSize,
    ) -> Result<(), EngineError> {
        interactive::resize(&self.daemon, target, size).await
    }

    async fn hang_up(&self, target: &ConsoleTarget) -> Result<(), EngineError> {
        interactive::hang_up(&self.daemon, target).await
    }

    async fn path_stat(&self, id: &str, path: &str) -> Result<Option<PathStat>, EngineError> {
        copy::path_stat(&self.daemon, id, path).await
    }

    fn read_path(&self, id: &str, path: &str) -> BoxStream<Result<Bytes, EngineError>> {
        copy::read(Arc::clone(&self.daemon), id.to_owned(), path.to_owned())
    }

    async fn write_folder(
        &self,
        id: &str,
        folder: &str,
        tar: BoxStream<io::Result<Bytes>>,
    ) -> Result<(), EngineError> {
        copy::write(&self.daemon, id, folder, tar).await
    }

    async fn usage(&self, id: &str) -> Result<Option<Usage>, EngineError> {
        self.usage.read(&self.daemon, id).await
    }

    fn logs(&self, id: &str, options: LogOptions) -> BoxStream<Result<LogChunk, EngineError>> {
        logs::logs(Arc::clone(&self.daemon), id.to_owned(), options)
    }
}
