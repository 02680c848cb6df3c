//! Fakes of a container engine: [`FakeHost`], a state machine in virtual time for the simulator, and [`FakeEngine`],
//! its async wrapper for tests. Not used by a running agent.

mod compose;
mod files;
mod host;
mod image;
mod interactive;
mod process;

pub use self::interactive::FakeConsoles;
pub use files::{FakeFile, FakeNode, FakeTree};
pub use host::{FakeHost, FakeLine};
pub use image::{Answers, Behaviour, FakeExec, FakeExit, FakeHealth, FakeImage};

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use self::host::refused;
use super::stream::generate;
use super::{
    BoxStream, BuildEvent, BuildImage, Console, ConsoleTarget, CreateContainer, CreateNetwork,
    CreateVolume, Engine, EngineError, EngineInfo, Exec, ExecEnd, ImageExport, ImageInfo,
    ImageOutline, Labelled, Layer, LogChunk, LogOptions, Offers, Program, RegistryImage,
    VolumeInfo,
};
use muster_model::{
    Container, ContainerSpec, ContainerState, FileSpec, Generation, Hook, LocalImage, LocalVolume,
    Moment, NewFiles, PathStat, RegistryLogin, ReplicaId, Resize, Subnets, TerminalSize, Usage,
};

/// Results of builds by reference: an image, or an error message.
type Builds = BTreeMap<String, Result<FakeImage, String>>;

/// A [`FakeHost`] that uses Tokio's clock, which tests may pause.
#[derive(Debug, Clone)]
pub struct FakeEngine {
    host: Arc<Mutex<FakeHost>>,
    builds: Arc<Mutex<Builds>>,
    consoles: Arc<Mutex<FakeConsoles>>,
    /// Files by container id.
    trees: Arc<Mutex<BTreeMap<String, FakeTree>>>,
    touched: Arc<watch::Sender<u64>>,
    began: Instant,
}

impl Default for FakeEngine {
    /// An empty engine with 4 CPUs and 8 GiB.
    fn default() -> Self {
        Self::new(FakeHost::new(EngineInfo {
            version: "20.10.24".to_owned(),
            api_version: "1.41".to_owned(),
            platform: "linux/amd64".to_owned(),
            cpu_millis: 4000,
            memory: 8 << 30,
            folder: PathBuf::new(),
            offers: Offers::default(),
        }))
    }
}

impl FakeEngine {
    /// Time starts now.
    pub fn new(host: FakeHost) -> Self {
        Self {
            host: Arc::new(Mutex::new(host)),
            builds: Arc::default(),
            consoles: Arc::default(),
            trees: Arc::default(),
            touched: Arc::new(watch::Sender::new(0)),
            began: Instant::now(),
        }
    }

    /// Reads or changes the host at the current time.
    pub fn with<T>(&self, body: impl FnOnce(&mut FakeHost) -> T) -> T {
        let mut host = lock(&self.host);
        let elapsed = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        host.tick(Moment(elapsed));
        let result = body(&mut host);
        let version = host.version();
        self.touched.send_if_modified(|seen| std::mem::replace(seen, version) != version);
        result
    }

    /// Sets the result of building `reference`. By default, it is an image that runs until stopped.
    pub fn script_build(&self, reference: &str, result: Result<FakeImage, String>) {
        lock(&self.builds).insert(reference.to_owned(), result);
    }

    fn instant(&self, moment: Moment) -> Instant {
        self.began + Duration::from_millis(moment.0)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Engine for FakeEngine {
    async fn info(&self) -> Result<EngineInfo, EngineError> {
        self.with(|host| host.info())
    }

    async fn containers(&self) -> Result<Vec<Container>, EngineError> {
        self.with(|host| host.containers())
    }

    fn changes(&self) -> BoxStream<()> {
        let engine = self.clone();
        generate(|sender| async move {
            let mut touched = engine.touched.subscribe();
            let mut last_version = None;
            loop {
                let (version, next) = engine.with(|host| (host.version(), host.next_change()));
                if last_version.replace(version) != Some(version) && sender.send(()).await.is_err()
                {
                    return;
                }
                // Both branches are cancel-safe: `changed` only marks a value as seen when it completes.
                match next {
                    None => drop(touched.changed().await),
                    Some(at) => tokio::select! {
                        _ = touched.changed() => {}
                        () = sleep_until(engine.instant(at)) => {}
                    },
                }
            }
        })
    }

    async fn ensure_network(&self, network: &CreateNetwork) -> Result<(), EngineError> {
        self.with(|host| host.ensure_network(network))
    }

    async fn adapt_networks(&self, subnets: &Subnets) -> Result<(), EngineError> {
        self.with(|host| host.adapt_networks(subnets))
    }

    async fn remove_network(&self, name: &str) -> Result<(), EngineError> {
        self.with(|host| host.remove_network(name))
    }

    async fn networks(&self) -> Result<Vec<Labelled>, EngineError> {
        self.with(|host| host.networks())
    }

    async fn ensure_volume(&self, volume: &CreateVolume) -> Result<(), EngineError> {
        self.with(|host| host.ensure_volume(volume))
    }

    async fn remove_volume(&self, name: &str) -> Result<(), EngineError> {
        self.with(|host| host.remove_volume(name))
    }

    async fn discard_volume(&self, name: &str) -> Result<(), EngineError> {
        self.with(|host| host.remove_volume(name))
    }

    async fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, EngineError> {
        self.with(|host| host.volume(name))
    }

    async fn volumes(&self) -> Result<Vec<Labelled>, EngineError> {
        self.with(|host| host.volumes())
    }

    async fn local_volumes(&self, _: bool) -> Result<Vec<LocalVolume>, EngineError> {
        self.with(|host| host.local_volumes())
    }

    async fn volume_users(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        self.with(|host| host.volume_users(name))
    }

    async fn volume_writers(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        self.with(|host| host.volume_writers(name))
    }

    async fn image(&self, reference: &str) -> Result<Option<ImageInfo>, EngineError> {
        self.with(|host| host.image(reference))
    }

    async fn images(&self) -> Result<BTreeSet<String>, EngineError> {
        self.with(|host| host.images())
    }

    async fn pull(&self, reference: &str, _: Option<&RegistryLogin>) -> Result<(), EngineError> {
        self.with(|host| host.pull(reference))
    }

    /// Accepts every password but `wrong`.
    async fn check_login(&self, login: &RegistryLogin) -> Result<(), EngineError> {
        match login.password.as_str() {
            "wrong" => Err(refused("log in", 401, "unauthorized")),
            _ => Ok(()),
        }
    }

    async fn registry_image(
        &self,
        reference: &str,
        _: Option<&RegistryLogin>,
    ) -> Result<RegistryImage, EngineError> {
        self.with(|host| host.registry_image(reference))
    }

    async fn local_images(&self, _: bool) -> Result<Vec<LocalImage>, EngineError> {
        self.with(|host| host.local_images())
    }

    async fn remove_image(&self, name: &str) -> Result<(), EngineError> {
        self.with(|host| host.remove_image(name))
    }

    async fn push(
        &self,
        image: &str,
        target: &str,
        _: Option<&RegistryLogin>,
    ) -> Result<(), EngineError> {
        self.with(|host| host.push(image, target))
    }

    /// JSON instead of tar, which [`FakeEngine::load_image`] reads.
    fn save_image(&self, reference: &str) -> BoxStream<Result<Bytes, EngineError>> {
        let saved = self.with(|host| host.export(reference)).map(|image| {
            let json = serde_json::to_vec(&(reference, image));
            Bytes::from(json.expect("a FakeImage holds only strings and numbers"))
        });
        Box::pin(stream::iter([saved]))
    }

    /// Every image has one layer.
    async fn export_image(&self, reference: &str) -> Result<ImageExport, EngineError> {
        let image = self.with(|host| host.export(reference))?;
        let digest = format!("fake:{reference}");
        let layers = vec![Layer { diff_id: digest.clone(), blob: digest, size: 1 }];
        let archive = self.save_image(reference);
        let outline = ImageOutline { platform: image.platform, layers };
        Ok(ImageExport { outline, save: Box::new(|_| archive) })
    }

    async fn missing_layers(&self, image: &ImageOutline) -> Result<BTreeSet<usize>, EngineError> {
        let images = self.with(|host| host.images())?;
        let has = |layer: &Layer| images.iter().any(|name| layer.diff_id == format!("fake:{name}"));
        let layers = image.layers.iter().enumerate();
        Ok(layers.filter(|(_, layer)| !has(layer)).map(|(index, _)| index).collect())
    }

    async fn load_image(&self, tar: BoxStream<Bytes>) -> Result<(), EngineError> {
        let bytes: Vec<u8> = tar.collect::<Vec<_>>().await.concat();
        self.with(|host| {
            host.info()?;
            let (reference, image): (String, FakeImage) = serde_json::from_slice(&bytes)
                .map_err(|error| refused("load an image", 500, &error.to_string()))?;
            host.add_image(&reference, image);
            Ok(())
        })
    }

    fn build_image(
        &self,
        build: BuildImage,
        _: Vec<RegistryLogin>,
        context: BoxStream<Bytes>,
    ) -> BoxStream<Result<BuildEvent, EngineError>> {
        let engine = self.clone();
        generate(|sender| async move {
            let n_bytes = context.fold(0, |sum, chunk| async move { sum + chunk.len() }).await;
            let scripted = lock(&engine.builds).get(&build.reference).cloned();
            let action = format!("build image `{}`", build.reference);
            let result = scripted.unwrap_or_else(|| Ok(FakeImage::new(Behaviour::default())));
            let event = engine.with(|host| {
                host.info()?;
                let image = result.map_err(|message| refused(&action, 200, &message))?;
                host.add_image(&build.reference, image);
                let message = format!("built {} from {n_bytes} bytes\n", build.reference);
                Ok(BuildEvent::Output(message))
            });
            // Nobody is waiting for the output, but the build completes anyway.
            drop(sender.send(event).await);
        })
    }

    async fn run(&self, container: &CreateContainer) -> Result<String, EngineError> {
        self.with(|host| host.run(container))
    }

    async fn write_secrets(&self, id: &str, secrets: &[FileSpec]) -> Result<(), EngineError> {
        self.with(|host| host.write_secrets(id, secrets))
    }

    async fn start(&self, id: &str) -> Result<(), EngineError> {
        self.with(|host| host.start(id))
    }

    async fn resize(&self, id: &str, to: &Resize) -> Result<(), EngineError> {
        self.with(|host| host.resize(id, to))
    }

    async fn reload(&self, id: &str, files: &NewFiles) -> Result<(), EngineError> {
        self.with(|host| host.reload(id, files))
    }

    async fn stop_within(&self, id: &str, timeout: Option<u32>) -> Result<(), EngineError> {
        let end = self.with(|host| host.stop_within(id, timeout))?;
        sleep_until(self.instant(end)).await;
        Ok(())
    }

    async fn pause(&self, id: &str, paused: bool) -> Result<(), EngineError> {
        self.with(|host| host.pause(id, paused))
    }

    async fn signal(&self, id: &str, signal: &str) -> Result<(), EngineError> {
        self.with(|host| host.signal(id, signal))
    }

    async fn rename(&self, id: &str, name: &str) -> Result<(), EngineError> {
        self.with(|host| host.rename(id, name))
    }

    async fn remove(&self, id: &str) -> Result<(), EngineError> {
        self.with(|host| host.remove(id))
    }

    async fn exec(&self, id: &str, exec: &Exec) -> Result<ExecEnd, EngineError> {
        let FakeExec { takes, code, output, errors: _ } =
            self.with(|host| host.exec(id, &exec.hook.command))?;
        sleep(takes.min(exec.limit)).await;
        if takes > exec.limit {
            let action = format!("run a command in container `{id}`");
            return Err(EngineError::TimedOut { action, limit: exec.limit });
        }
        Ok(ExecEnd { code, output })
    }

    async fn open(&self, id: &str, program: &Program) -> Result<Console, EngineError> {
        self.open_console(id, program)
    }

    async fn launch(&self, id: &str, hook: &Hook) -> Result<(), EngineError> {
        self.with(|host| host.exec(id, &hook.command)).map(|_| ())
    }

    async fn attach(&self, id: &str) -> Result<Option<Console>, EngineError> {
        self.attach_once(id)
    }

    async fn resize_terminal(
        &self,
        target: &ConsoleTarget,
        size: TerminalSize,
    ) -> Result<(), EngineError> {
        self.record_size(target, size);
        Ok(())
    }

    async fn hang_up(&self, target: &ConsoleTarget) -> Result<(), EngineError> {
        self.record_hang_up(target).await;
        Ok(())
    }

    async fn path_stat(&self, id: &str, path: &str) -> Result<Option<PathStat>, EngineError> {
        self.stat_path(id, path)
    }

    fn read_path(&self, id: &str, path: &str) -> BoxStream<Result<Bytes, EngineError>> {
        self.pack_path(id, path)
    }

    async fn write_folder(
        &self,
        id: &str,
        folder: &str,
        tar: BoxStream<io::Result<Bytes>>,
    ) -> Result<(), EngineError> {
        self.unpack_folder(id, folder, tar).await
    }

    async fn usage(&self, id: &str) -> Result<Option<Usage>, EngineError> {
        self.with(|host| host.usage(id))
    }

    fn logs(&self, id: &str, options: LogOptions) -> BoxStream<Result<LogChunk, EngineError>> {
        let (engine, id) = (self.clone(), id.to_owned());
        generate(move |sender| async move {
            let mut changes = engine.changes();
            let mut n_read = None;
            loop {
                let read_log = |host: &mut FakeHost| {
                    Ok::<_, EngineError>((host.log(&id)?, is_running(host, &id)))
                };
                let (lines, runs) = match engine.with(read_log) {
                    Ok(seen) => seen,
                    Err(error) => return drop(sender.send(Err(error)).await),
                };
                let tail = options.tail.map_or(usize::MAX, |tail| tail as usize);
                let from = n_read.unwrap_or_else(|| lines.len().saturating_sub(tail));
                n_read = Some(lines.len());
                for chunk in lines.into_iter().skip(from).filter_map(|line| chunk(line, options)) {
                    if sender.send(Ok(chunk)).await.is_err() {
                        return;
                    }
                }
                if !options.follow || !runs || changes.next().await.is_none() {
                    return;
                }
            }
        })
    }
}

/// Returns a line in the requested form, or `None` if it is too old.
fn chunk(line: FakeLine, options: LogOptions) -> Option<LogChunk> {
    let FakeLine { at, stderr, text } = line;
    let is_new = options.since.is_none_or(|since| at.as_second() >= since as i64);
    let time = if options.timestamps { at.to_string() } else { String::new() };
    is_new.then(|| LogChunk { stderr, time, bytes: text.into() })
}

fn is_running(host: &FakeHost, id: &str) -> bool {
    let containers = host.containers().unwrap_or_default();
    containers.iter().any(|c| c.id == id && c.state == ContainerState::Running)
}

/// Returns replica 1 of service `web` of app `a`, with the image `web:1`.
pub fn web() -> CreateContainer {
    CreateContainer {
        name: "web-1".to_owned(),
        usual_name: None,
        replica: ReplicaId { app: "a".into(), service: "web".into(), index: 1 },
        generation: Generation(1),
        revision: String::new(),
        spec_hash: String::new(),
        cluster: String::new(),
        spec: ContainerSpec { image: "web:1".to_owned(), ..ContainerSpec::default() },
        volumes: BTreeMap::new(),
        networks: Vec::new(),
        joins: None,
        resolver: None,
        devices: Vec::new(),
        step: None,
        service_names: Default::default(),
    }
}

#[cfg(test)]
mod tests;
