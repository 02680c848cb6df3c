//! Volumes of the scripted engine.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::{FakeContainer, FakeHost, labelled, refused};
use crate::{CreateVolume, EngineError, Labelled, VolumeInfo};
use muster_model::{ContainerState, LocalVolume, MountSource};

impl FakeHost {
    /// Implements [`Engine::ensure_volume`](crate::Engine::ensure_volume).
    pub fn ensure_volume(&mut self, volume: &CreateVolume) -> Result<(), EngineError> {
        self.check()?;
        if volume.spec.external && !self.volumes.contains_key(&volume.spec.name) {
            let action = format!("create volume `{}`", volume.spec.name);
            let detail = "the volume is external and does not exist on this host";
            return Err(refused(&action, 404, detail));
        }
        self.volumes.entry(volume.spec.name.clone()).or_insert_with(|| volume.clone());
        Ok(())
    }

    /// Implements [`Engine::remove_volume`](crate::Engine::remove_volume).
    pub fn remove_volume(&mut self, name: &str) -> Result<(), EngineError> {
        self.check()?;
        if self.volumes.contains_key(name) && self.users(name).next().is_some() {
            return Err(refused(&format!("remove volume `{name}`"), 409, "volume is in use"));
        }
        self.volumes.remove(name);
        Ok(())
    }

    /// Implements [`Engine::volume`](crate::Engine::volume); no volume has a folder.
    pub fn volume(&self, name: &str) -> Result<Option<VolumeInfo>, EngineError> {
        self.check()?;
        Ok(self.volumes.get(name).map(|volume| VolumeInfo {
            driver: volume.spec.driver.clone().unwrap_or_else(|| "local".to_owned()),
            options: volume.spec.driver_opts.clone(),
            folder: PathBuf::new(),
        }))
    }

    /// Implements [`Engine::volumes`](crate::Engine::volumes).
    pub fn volumes(&self) -> Result<Vec<Labelled>, EngineError> {
        self.check()?;
        let volumes = self.volumes.iter();
        Ok(volumes.map(|(name, made)| labelled(name, &made.app, &made.key)).collect())
    }

    /// Implements [`Engine::local_volumes`](crate::Engine::local_volumes); no volume has a size.
    pub fn local_volumes(&self) -> Result<Vec<LocalVolume>, EngineError> {
        self.check()?;
        let volumes = self.volumes.iter().map(|(name, made)| LocalVolume {
            name: name.clone(),
            driver: made.spec.driver.clone().unwrap_or_else(|| "local".to_owned()),
            app: Some(made.app.as_str().into()),
            size: None,
            containers: self.users(name).map(|container| container.name.clone()).collect(),
        });
        Ok(volumes.collect())
    }

    /// Implements [`Engine::volume_users`](crate::Engine::volume_users).
    pub fn volume_users(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        self.check()?;
        let running = self.users(name).filter(|container| container.process.is_running(self.now));
        Ok(running.map(|container| container.name.clone()).collect())
    }

    /// Implements [`Engine::volume_writers`](crate::Engine::volume_writers).
    pub fn volume_writers(&self, name: &str) -> Result<BTreeSet<String>, EngineError> {
        self.check()?;
        let writes = |container: &&FakeContainer| {
            let mut volumes = container.request.volumes.iter();
            let key = volumes.find(|(_, used)| *used == name).map(|(key, _)| key);
            container.request.spec.mounts.iter().any(|mount| match &mount.source {
                MountSource::Volume { name, .. } => Some(name) == key && !mount.read_only,
                MountSource::Bind { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                    false
                }
            })
        };
        let running = self
            .users(name)
            .filter(|container| container.process.state(self.now) == ContainerState::Running);
        Ok(running.filter(writes).map(|container| container.name.clone()).collect())
    }

    fn users(&self, volume: &str) -> impl Iterator<Item = &FakeContainer> {
        let uses = move |c: &&FakeContainer| c.request.volumes.values().any(|used| used == volume);
        self.containers.values().filter(uses)
    }
}
