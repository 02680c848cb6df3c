//! Volumes of the fake agent. The first host has the data of `shop`, and a volume that nothing needs.

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{
    ApiError, ClusterVolumes, CopyVolume, DatabaseSync, HostVolumes, Principal, PromoteVolume,
    Protect, ProtectSync, ProtectionPlan, RemoveVolumes, RemovedVolume, VolumeCopied,
    VolumePromoted, VolumeView, Volumes, VolumesRemoved,
};
use muster_model::{Intent, LocalVolume};

fn volume(name: &str, container: Option<&str>) -> VolumeView {
    let volume = LocalVolume {
        name: name.to_owned(),
        driver: "local".to_owned(),
        app: Some("shop".into()),
        size: Some(5_000_000),
        containers: container.into_iter().map(str::to_owned).collect(),
    };
    VolumeView {
        apps: container.iter().map(|_| "shop".into()).collect(),
        volume,
        ..VolumeView::default()
    }
}

#[async_trait]
impl Volumes for FakeBackend {
    async fn volumes(&self) -> Result<ClusterVolumes, ApiError> {
        let (filled, submitted) = {
            let state = self.require_cluster()?;
            (state.filled.clone(), state.submitted.last().cloned())
        };
        let is_removed =
            submitted.is_some_and(|request| request.revision.intent == Intent::RemoveWithVolumes);
        let hosts = HOSTS.iter().enumerate().map(|(index, host)| {
            let all = [volume("shop_data", Some("shop-db-1.1")), volume("shop_old", None)];
            let mut volumes = if index == 0 && !is_removed { all.to_vec() } else { Vec::new() };
            let matching = filled.iter().filter(|(request, _)| request.host == *host);
            volumes.extend(matching.map(|(request, _)| volume(&request.name, None)));
            HostVolumes { host: (*host).to_owned(), volumes }
        });
        let databases = self.state().databases.clone();
        Ok(ClusterVolumes { hosts: hosts.collect(), databases, ..ClusterVolumes::default() })
    }

    async fn protect(&self, by: &Principal, request: Protect) -> Result<ProtectionPlan, ApiError> {
        self.protect_sync(by, request.into()).await
    }

    async fn protect_sync(
        &self,
        _: &Principal,
        request: ProtectSync,
    ) -> Result<ProtectionPlan, ApiError> {
        let mut state = self.require_cluster()?;
        let plan = state.protection_plans.iter().take(state.protected.len() + 1).next_back();
        let plan = plan.cloned().ok_or_else(|| ApiError::user("this agent has no plan"))?;
        state.protected.push(request);
        Ok(plan)
    }

    async fn remove_volumes(
        &self,
        principal: &Principal,
        request: RemoveVolumes,
    ) -> Result<VolumesRemoved, ApiError> {
        let all = self.volumes().await?;
        self.state().askers.push(principal.clone());
        let mut volumes = Vec::new();
        for HostVolumes { host, volumes: here } in all.hosts {
            for view in here {
                let kept = view.needed();
                let is_unused = request.unused && kept.is_none();
                if is_unused || request.names.contains(&view.volume.name) {
                    let LocalVolume { name: volume, size, .. } = view.volume;
                    volumes.push(RemovedVolume { host: host.clone(), volume, size, kept });
                }
            }
        }
        Ok(VolumesRemoved { volumes, silent: Vec::new() })
    }

    async fn promote_volume(
        &self,
        principal: &Principal,
        request: PromoteVolume,
    ) -> Result<VolumePromoted, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        if !request.dry_run {
            let mut state = self.state();
            state.is_promoted = true;
            state.restart_apps();
        }
        let databases = self.state().databases.clone();
        Ok(VolumePromoted {
            in_sync: databases
                .iter()
                .filter(|it| it.is_in_sync())
                .map(DatabaseSync::name)
                .collect(),
            app: "shop".into(),
            other_apps: [].into(),
            damaged: false,
            // A local copy goes back into the volume that it is named after.
            volumes: request.volume.split(".old-").take(1).map(str::to_owned).collect(),
            volume: request.volume,
            host: HOSTS[1].to_owned(),
            from: HOSTS[0].to_owned(),
            copied: 1_800_000_000,
            age_seconds: 240,
            size: 5_000_000,
        })
    }

    async fn copy_volume(
        &self,
        principal: &Principal,
        _: CopyVolume,
    ) -> Result<VolumeCopied, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        Ok(VolumeCopied { size: 5_000_000, sent: 5_000_000 })
    }
}
