//! Abstraction of a host's container engine. Executes operations and reports their results, but makes no decisions.
//!
//! Reading order: the trait [`Engine`] in this file, its implementation with the Docker API in [`api`], a fake for
//! tests and simulation in [`fake`], and [`contract`], the tests that every implementation has to pass.

#![cfg_attr(not(target_os = "linux"), allow(unused, reason = "only agents use some parts"))]

#[cfg(target_os = "linux")]
pub mod api;
pub mod contract;
mod exec;
mod timestamps;
#[macro_use]
pub mod dynamic;
pub mod fake;
pub mod label;
pub mod logins;
pub mod steps;

mod builds;
mod compose;
#[macro_use]
mod deprecated;
mod error;
mod image_config;
mod installation;
mod objects;
mod outline;
#[cfg(target_os = "linux")]
mod store;
mod stream;

pub use self::exec::*;
pub use self::timestamps::leading_time;
pub use builds::*;
pub use compose::*;
pub use error::*;
pub use image_config::ImageConfig;
pub use installation::{EngineInfo, Offers, Registries, Unsupported};
pub use objects::*;
pub use outline::{ImageOutline, Layer};
pub use stream::{generate, stream_of};

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::io;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;

pub use crate::deprecated::*;
use muster_model::{
    Container, ContainerSpec, DeviceRequest, FileSpec, Generation, Hook, HostDevice, ImageVersions,
    LanNetwork, LocalImage, LocalVolume, NewFiles, PathStat, RegistryLogin, ReplicaId, Resize,
    Subnets, TerminalSize, Usage,
};

/// A stream that can be sent between tasks.
pub type BoxStream<T> = Pin<Box<dyn Stream<Item = T> + Send>>;

engine_trait! {
    /// A container engine. Every call has a timeout of its own.
    pub trait Engine: ComposeEngine {
        /// Returns version, platform, CPUs and memory.
        async fn info(&self) -> Result<EngineInfo, EngineError>;

        /// Returns every container with muster's labels, running or not.
        async fn containers(&self) -> Result<Vec<Container>, EngineError>;

        /// Creates the network if it does not exist. An existing network with another subnet is recreated if it is
        /// unused; otherwise, this is an error. A network with other options is replaced, as by
        /// [`Engine::adapt_networks`].
        async fn ensure_network(&self, network: &CreateNetwork) -> Result<(), EngineError>;

        /// Replaces muster's networks that were created for an incompatible version of the engine, or that have
        /// addresses of a former subnet of this host. Their containers are kept and continue to run.
        async fn adapt_networks(&self, subnets: &Subnets) -> Result<(), EngineError>;

        /// Removes a network. Succeeds if it does not exist.
        async fn remove_network(&self, name: &str) -> Result<(), EngineError>;

        /// Returns muster's networks with their Docker name, app and key.
        async fn networks(&self) -> Result<Vec<Labelled>, EngineError>;

        /// Creates the volume if it does not exist.
        async fn ensure_volume(&self, volume: &CreateVolume) -> Result<(), EngineError>;

        /// Removes a volume. Succeeds if it does not exist.
        async fn remove_volume(&self, name: &str) -> Result<(), EngineError>;

        /// Removes a volume, even if muster did not create it. Succeeds if it does not exist.
        async fn discard_volume(&self, name: &str) -> Result<(), EngineError>;

        /// Returns the volume with this name, even if muster did not create it.
        async fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, EngineError>;

        /// Returns muster's volumes with their Docker name, app and key.
        async fn volumes(&self) -> Result<Vec<Labelled>, EngineError>;

        /// Returns all volumes and the containers that mount them, sorted by name. Sizes are slow to determine.
        async fn local_volumes(&self, with_size: bool) -> Result<Vec<LocalVolume>, EngineError>;

        /// Returns the names of the containers that mount a volume and are not stopped. With an absolute path as the
        /// name, returns the containers that mount the path or something in it.
        async fn volume_users(&self, name: &str) -> Result<BTreeSet<String>, EngineError>;

        /// Returns the names of the running containers that can write to a volume. Omits paused containers.
        async fn volume_writers(&self, name: &str) -> Result<BTreeSet<String>, EngineError>;

        /// Returns the image with this reference if it exists on the host.
        async fn image(&self, reference: &str) -> Result<Option<ImageInfo>, EngineError>;

        /// Returns all references (`name:tag`) of all images on the host.
        async fn images(&self) -> Result<BTreeSet<String>, EngineError>;

        /// Pulls an image from its registry. Without a login, uses the credentials of `docker login` on this host, if
        /// any.
        async fn pull(&self, reference: &str, login: Option<&RegistryLogin>) -> Result<(), EngineError>;

        /// Checks whether a registry accepts a login. If not, fails with status 401 or 403.
        async fn check_login(&self, login: &RegistryLogin) -> Result<(), EngineError>;

        /// Looks up an image in its registry, without pulling it. For `login`, see [`Engine::pull`].
        async fn registry_image(&self, reference: &str, login: Option<&RegistryLogin>)
            -> Result<RegistryImage, EngineError>;

        /// Returns all images on the host and how they are used. [`LocalImage::own_size`] is slow to determine: without
        /// `with_own_size`, it is the whole size.
        async fn local_images(&self, with_own_size: bool) -> Result<Vec<LocalImage>, EngineError>;

        /// Removes a reference of an image, and the image itself with its last reference. Fails if a container uses the
        /// image. Succeeds if the reference does not exist.
        async fn remove_image(&self, name: &str) -> Result<(), EngineError>;

        /// Pushes an image to the registry of `target`, which becomes one of its references. For `login`, see
        /// [`Engine::pull`].
        async fn push(&self, image: &str, target: &str, login: Option<&RegistryLogin>) -> Result<(), EngineError>;

        /// Opens an image for an export. The receiving engine may already have some of its layers, which can be left
        /// out. Fails with [`EngineError::NoImage`] if the image does not exist.
        async fn export_image(&self, reference: &str) -> Result<ImageExport, EngineError>;

        /// Returns the indices of the layers that this engine does not have.
        async fn missing_layers(&self, image: &ImageOutline) -> Result<BTreeSet<usize>, EngineError>;

        /// Imports an image from another host. If layers are missing, some engines succeed without creating the image.
        async fn load_image(&self, tar: BoxStream<Bytes>) -> Result<(), EngineError>;

        /// Creates, connects and starts a container, and returns its id. An existing container of the same replica and
        /// generation is started instead.
        async fn run(&self, container: &CreateContainer) -> Result<String, EngineError>;

        /// Overwrites the secret files that are mounted into a container. Does nothing for a container of an older
        /// version, which has its own copies. Succeeds if the container was removed.
        async fn write_secrets(&self, id: &str, secrets: &[FileSpec]) -> Result<(), EngineError>;

        /// Starts an exited container. After a restart of the host, its secret files are missing: see
        /// [`Engine::write_secrets`].
        async fn start(&self, id: &str) -> Result<(), EngineError>;

        /// Changes the resource limits of a container without stopping it. Succeeds if the container was removed.
        async fn resize(&self, id: &str, to: &Resize) -> Result<(), EngineError>;

        /// Updates a container's secrets and configs to those of another spec and sends a signal to its main process.
        /// Afterwards, [`Container::files`] names that spec. Succeeds if the container was removed.
        async fn reload(&self, id: &str, files: &NewFiles) -> Result<(), EngineError>;

        /// Like [`crate::Engine::stop`], with another grace period in seconds.
        async fn stop_within(&self, id: &str, timeout: Option<u32>) -> Result<(), EngineError>;

        /// Pauses or unpauses a container. Succeeds if there is nothing to change.
        async fn pause(&self, id: &str, paused: bool) -> Result<(), EngineError>;

        /// Sends a signal to the main process of a container. Succeeds if it is not running.
        async fn signal(&self, id: &str, signal: &str) -> Result<(), EngineError>;

        /// Renames a container. Fails if another one has the name. Succeeds if it does not exist.
        async fn rename(&self, id: &str, name: &str) -> Result<(), EngineError>;

        /// Removes a container and its anonymous volumes, killing it if necessary. Succeeds if it does not exist.
        async fn remove(&self, id: &str) -> Result<(), EngineError>;

        /// Runs a command in a running container and returns its exit code. A command that exceeds its timeout is
        /// killed if possible, and the result is [`EngineError::TimedOut`]. Only the last [`OUTPUT_MAX`] bytes of
        /// output are kept.
        async fn exec(&self, id: &str, exec: &Exec) -> Result<ExecEnd, EngineError>;

        /// Runs an interactive command in a running container. A command that cannot be started ends with the engine's
        /// exit code, 126 or 127.
        async fn open(&self, id: &str, program: &Program) -> Result<Console, EngineError>;

        /// Runs a command in a running container without waiting for it.
        async fn launch(&self, id: &str, hook: &Hook) -> Result<(), EngineError>;

        /// Returns the streams of a container created with [`ContainerSpec::stdin_once`], including all output since
        /// its start. Works once, within [`ATTACH_TIMEOUT`] of the start; later or for other containers, returns `None`.
        async fn attach(&self, id: &str) -> Result<Option<Console>, EngineError>;

        /// Sets the size of a terminal.
        async fn resize_terminal(&self, target: &ConsoleTarget, size: TerminalSize) -> Result<(), EngineError>;

        /// Sends SIGHUP to a program whose terminal was closed, if its process can be reached. Succeeds if it has
        /// exited.
        async fn hang_up(&self, target: &ConsoleTarget) -> Result<(), EngineError>;

        /// Returns information about a path in a container, running or not, or `None` if it does not exist. Follows
        /// symbolic links in parent folders, and a final one if the path ends in `/`.
        async fn path_stat(&self, id: &str, path: &str) -> Result<Option<PathStat>, EngineError>;

        /// Extracts a tar stream into an existing folder, with the owners in the archive. Does not replace folders by
        /// files, or the reverse. An error item in the stream means that the sender is gone: this then fails, but keeps
        /// the files extracted so far.
        async fn write_folder(&self, id: &str, folder: &str, tar: BoxStream<io::Result<Bytes>>)
            -> Result<(), EngineError>;

        /// Returns the resource usage of a container, or `None` if it is not running.
        async fn usage(&self, id: &str) -> Result<Option<Usage>, EngineError>;
    }

    streams {
        /// Sends a hint when one of muster's objects may have changed. The stream may end or lose events at any time,
        /// so callers resynchronize with [`Engine::containers`].
        fn changes(&self) -> BoxStream<()>;

        /// Exports the image as a tar stream, like `docker save`.
        fn save_image(&self, reference: &str) -> BoxStream<Result<Bytes, EngineError>>;

        /// Builds an image from a context folder packed as tar. The stream ends with an error if the build fails. Uses
        /// `logins` for base images, and the logins of `docker login` on this host.
        fn build_image(&self, build: BuildImage, logins: Vec<RegistryLogin>, context: BoxStream<Bytes>)
            -> BoxStream<Result<BuildEvent, EngineError>>;

        /// Returns the file or folder as a tar stream. The names in it start with the last component of the path, which
        /// is `.` for the content of a folder.
        fn read_path(&self, id: &str, path: &str) -> BoxStream<Result<Bytes, EngineError>>;

        /// Returns the container's output.
        fn logs(&self, id: &str, options: LogOptions) -> BoxStream<Result<LogChunk, EngineError>>;
    }

    optional {
        /// Returns the references of each image by version. Without versions, tags are not pinned.
        async fn image_versions(&self) -> Result<ImageVersions, EngineError>;

        /// Returns the `macvlan` and `ipvlan` networks that muster did not create, by name.
        async fn lan_networks(&self) -> Result<BTreeMap<String, LanNetwork>, EngineError>;

        /// Waits until any image, volume or network changes. Returns false at once if the engine has no such events.
        async fn await_object_change(&self) -> Result<bool, EngineError>;

        /// Returns how the engine connects to registries.
        async fn registries(&self) -> Result<Registries, EngineError>;

        /// Returns the bytes of the build cache that no build is using. Images may share some of them.
        async fn build_cache_size(&self) -> Result<u64, EngineError>;

        /// Removes the build cache that no build has used for this long. Returns the freed bytes.
        async fn prune_build_cache(&self, unused_for: Duration) -> Result<u64, EngineError>;
    }
    provided {
        /// Asks a container to stop, and kills it after its grace period. Succeeds if it was removed or has exited.
        fn stop(&self, id: &str) -> impl Future<Output = Result<(), EngineError>> + Send {
            self.stop_within(id, None)
        }

        deprecated_engine_methods!();
    }
}

/// An image on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageInfo {
    /// The engine's id. For the same image, it differs between image stores.
    pub id: String,
    /// Platform such as `linux/amd64`.
    pub platform: String,
    /// Paths that the image declares as volumes.
    pub volumes: BTreeSet<String>,
}

/// An opened image, ready for export.
pub struct ImageExport {
    /// The image's platform and layers.
    pub outline: ImageOutline,
    /// Starts the export.
    pub save: SaveLayers,
}

/// Exports the layers with these indices as a tar stream, or the whole image if its outline has no layers.
pub type SaveLayers =
    Box<dyn FnOnce(BTreeSet<usize>) -> BoxStream<Result<Bytes, EngineError>> + Send>;

/// An image in a registry.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RegistryImage {
    /// Digest of the image's manifest, or of the index for several platforms.
    pub digest: String,
    /// Available platforms. Empty if the registry does not list them.
    pub platforms: BTreeSet<String>,
}

/// A container to create.
#[derive(Debug, Clone, PartialEq)]
pub struct CreateContainer {
    /// Name in Docker, which no other container has.
    pub name: String,
    /// A name that the container gets instead, if that name is free.
    pub usual_name: Option<String>,
    /// The Replica.
    pub replica: ReplicaId,
    /// The Generation.
    pub generation: Generation,
    /// The revision's id.
    pub revision: String,
    /// Hash of the spec.
    pub spec_hash: String,
    /// The cluster's id.
    pub cluster: String,
    /// The container spec.
    pub spec: ContainerSpec,
    /// Docker names of the volumes, by their key in the mounts.
    pub volumes: BTreeMap<String, String>,
    /// Docker networks to connect, in this order. If empty, `spec.network_mode` applies.
    pub networks: Vec<String>,
    /// Name or id of the container whose network the new container shares, in which case it has no networks of its own.
    pub joins: Option<String>,
    /// DNS server, if the spec names none.
    pub resolver: Option<Ipv4Addr>,
    /// Assigned devices, by the request that they fulfil.
    pub devices: Vec<(DeviceRequest, Vec<HostDevice>)>,
    /// Index of an init container; `None` for the replica's main container.
    pub step: Option<u32>,
    /// Names that the engine must not resolve to a container, but pass on to the DNS server.
    pub service_names: BTreeSet<String>,
}

/// Selects a part of a container's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogOptions {
    /// Whether to wait for new output.
    pub follow: bool,
    /// Maximum number of lines from the end.
    pub tail: Option<u32>,
    /// Whether to add a timestamp to each chunk.
    pub timestamps: bool,
    /// Only output since this time, in seconds since 1970.
    pub since: Option<u64>,
}

/// A chunk of a container's output, not split at line breaks. With [`LogOptions::timestamps`], it contains at most one
/// line, or part of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogChunk {
    /// Whether the chunk is from standard error.
    pub stderr: bool,
    /// Timestamp such as `2026-12-22T19:48:30.123456789Z`; empty unless requested.
    pub time: String,
    /// The output.
    pub bytes: Bytes,
}

impl CreateContainer {
    /// Returns the ids of the assigned devices.
    pub fn device_ids(&self) -> BTreeSet<String> {
        let devices = self.devices.iter().flat_map(|(_, devices)| devices);
        devices.map(|device| device.id.clone()).collect()
    }
}
