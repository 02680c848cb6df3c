//! The steps of a move: find what moves, copy it while services run, order the move, and wait for the data. Until the
//! order is submitted, the app is unchanged. After that, the two hosts complete or cancel the move by themselves.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use crate::api::Api;
use crate::move_set::{MoveSet, MovedVolume};
use muster_api::cause::Cause;
use muster_api::client::ClientError::{self, Refused};
use muster_api::{
    Advice, ApiError, ClusterVolumes, CopyVolume, HostSummary, MovePlan, MoveScope, MoveStatus,
    PlanPreview, SubmitRequest, VolumeCopied, did_you_mean, edits,
};
use muster_logic::volumes::moves;
use muster_logic::volumes::protection::is_host_path;
use muster_model::{
    AppName, MOVE_COMMAND, Revision, SealedRevision, ServiceName, WallSeconds, is_path_name,
};

/// Once a pass has copied less than this, the services can be stopped, because little is left to copy.
const CUTOVER_BYTES: u64 = 64_000_000;
/// Maximum number of passes while the services run. More do not help if services write faster than the network.
const PASSES_MAX: usize = 5;

/// The move of a volume or folder, and of everything that has to stay with it.
pub struct VolumeMove<'a> {
    /// The revision of the app that orders the move.
    pub revision: SealedRevision,
    /// All apps that use the data.
    pub apps: BTreeSet<AppName>,
    /// The host with the data.
    pub from: HostSummary,
    /// The new host. If it is the same, the order cancels an earlier move.
    pub to: HostSummary,
    api: Api<'a>,
    volume: &'a str,
    moved: MoveSet,
    /// All volumes before the move.
    before: ClusterVolumes,
}

impl<'a> VolumeMove<'a> {
    /// Finds what moves with a volume. Fails if it or one of its services cannot move.
    pub async fn find(api: Api<'a>, volume: &'a str, host: &str) -> Result<Self, ClientError> {
        let (before, hosts) = (api.volumes().await?, api.nodes().await?);
        let find = |name: &str| {
            hosts
                .iter()
                .find(|summary| summary.name == name || summary.id.as_str() == name)
                .cloned()
        };
        let to = find(host).ok_or_else(|| {
            let known = hosts.iter().map(|summary| summary.name.as_str());
            let hint = did_you_mean(host, known, "run `muster host ls` to see all hosts");
            refusal(format!("there is no host `{host}`"), hint)
        })?;
        let MovePlan { revision, apps, from, .. } = plan(api, volume, &before).await?;
        let from = find(&from)
            .ok_or_else(|| Refused(ApiError::user(format!("host `{from}` has left"))))?;
        let moved = MoveSet::for_volume(&revision, volume).map_err(Refused)?;
        let is_anonymous =
            |service: &&ServiceName| has_own_data(&before, &revision, service, moved.replica);
        if let Some(service) = moved.services.iter().find(is_anonymous) {
            let message = format!("service `{service}` also has data in an anonymous volume");
            return Err(refusal(message, "add a named volume for its path to the file"));
        }
        Ok(Self { revision, apps, from, to, api, volume, moved, before })
    }

    /// Returns false if the data is already on the new host.
    pub fn changes_host(&self) -> bool {
        self.from.id != self.to.id
    }

    /// Returns the Docker names and paths of the data.
    pub fn names(&self) -> Vec<String> {
        let names = self.moved.volumes.iter().filter_map(|MovedVolume { key, name }| {
            name.clone().or_else(|| Some(self.revision.volumes.get(key)?.name.clone()))
        });
        names.collect()
    }

    pub(crate) fn scope(&self) -> MoveScope {
        let volumes = self.names();
        let there = self.before.hosts.iter().filter(|one| one.host == self.to.name);
        let unused = there.flat_map(|one| &one.volumes).filter(|view| view.used_on.is_some());
        let unused = unused.map(|view| view.volume.name.clone());
        let replaces =
            unused.filter(|name| volumes.contains(name) && !is_path_name(name)).collect();
        MoveScope { apps: self.apps.clone(), from: self.from.name.clone(), volumes, replaces }
    }

    /// Describes the paths that stay behind.
    pub fn warnings(&self) -> Vec<String> {
        let all = self.moved.services.iter().filter_map(|name| self.revision.deployment(name));
        let paths = all.flat_map(|one| &one.placement.per_host);
        let paths: BTreeSet<_> = paths.filter(|path| !is_host_path(path)).collect();
        let warn = |path| format!("`{path}` is excluded, and stays on host `{}`", self.from.name);
        paths.into_iter().map(warn).collect()
    }

    /// Describes what [`Self::copy`] does.
    pub fn describe_copy(&self) -> String {
        let (from, to) = (&self.from.name, &self.to.name);
        if !self.changes_host() {
            let volume = self.volume;
            return match self.status(&self.before).filter(|status| status.failure.is_none()) {
                Some(_) => format!("cancelling the move of `{volume}`, which stays on host `{to}`"),
                None => format!("`{volume}` is already on host `{to}`"),
            };
        }
        let name = |volume: &MovedVolume| {
            let folder = self.revision.folder_of_volume(&volume.key);
            folder.unwrap_or_else(|| volume.display_name().to_owned())
        };
        let names = Vec::from_iter(self.moved.volumes.iter().map(name)).join("`, `");
        let others = self.apps.iter().filter(|app| **app != self.revision.app);
        let others: String = others.map(|app| format!(", and app `{app}` moves along")).collect();
        format!("copying `{names}` from host `{from}` to `{to}`; the services keep running{others}")
    }

    /// Copies the data while its services run, until few changes are left. `replace` sets an unused copy aside.
    pub async fn copy(
        &self,
        replace: bool,
        after_pass: impl Fn(VolumeCopied, Duration),
    ) -> Result<(), ClientError> {
        if !self.changes_host() {
            return Ok(());
        }
        let add_hint = |error| {
            match error {
            Refused(error) if !replace && Cause::of(&error) == Some(Cause::VolumeExists) => {
                Refused(error.hint(format!(
                    "`muster volume mv --replace` replaces the copy on host `{}`, and keeps it for 7 days",
                    self.to.name
                )))
            }
            other => other,
        }
        };
        for _ in 0..PASSES_MAX {
            let (start, mut total) = (Instant::now(), VolumeCopied::default());
            for MovedVolume { key, name } in self.moved.volumes.clone() {
                let (app, from, to) =
                    (self.revision.app.clone(), self.from.id.clone(), self.to.id.clone());
                let request = CopyVolume { app, key, name, from, to, replace };
                let copied = self.api.copy_volume(request).await.map_err(add_hint)?;
                total.size += copied.size;
                total.sent += copied.sent;
            }
            after_pass(total, start.elapsed());
            if total.sent < CUTOVER_BYTES {
                break;
            }
        }
        Ok(())
    }

    /// Returns the request that orders the move, and its plan. Changes nothing in the cluster.
    pub async fn order(&mut self) -> Result<(SubmitRequest, PlanPreview), ClientError> {
        // The app may have changed during the copy, and the move must not undo that.
        let current = plan(self.api, self.volume, &self.before).await?.revision;
        if MoveSet::for_volume(&current, self.volume).map_err(Refused)? != self.moved {
            let app = &self.revision.app;
            let message = format!("the volumes of app `{app}` changed during the copy");
            return Err(refusal(message, "start the move again"));
        }
        let command = format!("{}{} {}", MOVE_COMMAND, self.volume, self.to.name);
        let now = WallSeconds(jiff::Timestamp::now().as_second().unsigned_abs());
        let mut ordered =
            edits::with_origin(edits::open(&current).map_err(Refused)?, &command, now);
        moves::order(&mut ordered, &current, self.volume, &self.from.id, &self.to.id);
        self.revision = current;
        let ordered = ordered.into();
        let preview = self.api.plan(&ordered).await?;
        Ok((SubmitRequest::new(ordered, preview.from.clone(), command), preview))
    }

    /// Waits until all data is complete on the new host.
    pub async fn await_arrival(&self, deadline: Instant) -> Result<(), ClientError> {
        let (volume, to, names) = (self.volume, &self.to.name, self.names());
        let has_arrived = |all: &ClusterVolumes| names.iter().all(|name| is_on(all, name, to));
        let has_ended = |all: &ClusterVolumes| match self.status(all) {
            Some(status) => status.failure.is_some(),
            None => has_arrived(all) || all.moves.is_some() || !is_moving(all, &names),
        };
        let all = self.api.poll_volumes(deadline, has_ended).await?;
        match (self.status(&all), owner(&all, volume)) {
            (Some(MoveStatus { from, failure: Some(reason), .. }), _) => Err(Refused(
                ApiError::cluster(describe_failure(volume, from, reason)).hint(format!(
                    "fix that and run the command again; host `{to}` keeps its partial copy until `muster volume prune`"
                )),
            )),
            (None, _) if has_arrived(&all) => Ok(()),
            (None, Ok((_, host))) if has_ended(&all) && all.silent.is_empty() => Err(refusal(
                format!("`{volume}` is on host `{host}`, because another command or a failover came first"),
                format!("move it from there with `muster volume mv --replace {volume} {to}`"),
            )),
            _ => Err(refusal(
                format!("`{volume}` is not complete on host `{to}` yet"),
                "`muster doctor` shows whether the move is still running",
            )),
        }
    }

    /// Says what has become of the move, for a caller whose wait for the services has failed.
    pub async fn describe_outcome(&self) -> Option<String> {
        let (volume, all) =
            (self.volume, self.api.volumes().await.ok().filter(|_| self.changes_host())?);
        Some(match self.status(&all) {
            Some(MoveStatus { from, failure: Some(reason), .. }) => {
                describe_failure(volume, from, reason)
            }
            Some(MoveStatus { from, to, .. }) => format!(
                "the move of `{volume}` to host `{to}` is still pending; cancel it with `muster volume mv {volume} {from}`"
            ),
            None => format!("`{volume}` is on host `{}`", owner(&all, volume).ok()?.1),
        })
    }

    fn status<'v>(&self, all: &'v ClusterVolumes) -> Option<&'v MoveStatus> {
        let names = self.names();
        all.moves.iter().flatten().find(|status| names.contains(&status.volume))
    }

    /// Describes the copy that a completed move leaves behind, if any.
    pub async fn old_copy(&self) -> Result<Option<String>, ClientError> {
        let (volume, from) = (self.volume, &self.from.name);
        if !self.changes_host() {
            return Ok(None);
        }
        if !is_path_name(volume) {
            let names = self.names().into_iter().filter(|name| !is_path_name(name));
            let copies = String::from_iter(names.map(|name| format!(" {from}:{name}")));
            return Ok(Some(format!(
                "a local copy stays on host `{from}`; remove it with `muster volume rm{copies}`"
            )));
        }
        // Hosts bring their folders up to date before they list them.
        let all = self.api.volumes().await?;
        let mut left =
            all.hosts.iter().filter(|one| one.host == *from).flat_map(|one| &one.volumes);
        let place = if left.any(|view| view.volume.name == volume) { "" } else { ".old-…" };
        Ok(Some(format!(
            "host `{from}` keeps a local copy as `{volume}{place}` until you remove it"
        )))
    }
}

fn describe_failure(volume: &str, from: &str, reason: &str) -> String {
    format!("the move was cancelled, and `{volume}` stays on host `{from}`: {reason}")
}

fn refusal(message: String, hint: impl Into<String>) -> ClientError {
    Refused(ApiError::user(message).hint(hint))
}

/// Returns what moves together with a volume or path.
async fn plan(api: Api<'_>, name: &str, all: &ClusterVolumes) -> Result<MovePlan, ClientError> {
    match api.plan_move(name).await {
        Ok(Some(MovePlan { refusal: Some(Advice { message, hint }), .. })) => {
            Err(Refused(ApiError::user(format!("cannot move `{name}`: {message}")).hint_if(hint)))
        }
        Ok(Some(plan)) => Ok(plan),
        // Older agents only move the named volumes of one app.
        Ok(None) | Err(_) => {
            let (app, from) = owner(all, name).map_err(Refused)?;
            let revision = api.revision(&app).await?;
            Ok(MovePlan { revision, apps: [app].into(), from, refusal: None })
        }
    }
}

/// Returns true if a host has the current copy of a volume, and all of it.
fn is_on(all: &ClusterVolumes, name: &str, host: &str) -> bool {
    let volumes = all.hosts.iter().filter(|one| one.host == host).flat_map(|one| &one.volumes);
    let find = |name: &str| volumes.clone().find(|view| view.volume.name == name);
    find(name).is_some_and(|view| view.used_on.is_none()) && find(&moves::incoming(name)).is_none()
}

/// Returns true if a host has an incomplete copy of one of these volumes, or may have one. Older agents give no other sign
/// of a move.
fn is_moving(all: &ClusterVolumes, names: &[String]) -> bool {
    let views = all.hosts.iter().flat_map(|host| &host.volumes);
    let mut copies = views.filter_map(|view| moves::destination(&view.volume.name));
    !all.silent.is_empty() || copies.any(|name| names.iter().any(|one| one == name))
}

/// Returns true if containers of a service, or one of its replicas, use volumes that are not in the Compose file.
fn has_own_data(
    all: &ClusterVolumes,
    revision: &Revision,
    service: &ServiceName,
    replica: Option<u32>,
) -> bool {
    let container_name =
        revision.deployment(service).and_then(|deployment| deployment.container_name.as_ref());
    let prefix = format!("{}-{service}-", revision.app);
    // The number may be followed by a generation.
    let is_asked = |number: &str| {
        let number = number.split_once('.').map_or(number, |(number, _)| number);
        replica.is_none_or(|index| number == index.to_string())
    };
    let is_its = |container: &String| {
        container_name == Some(container) || container.strip_prefix(&prefix).is_some_and(is_asked)
    };
    all.hosts.iter().flat_map(|host| &host.volumes).any(|view| {
        let is_own = view.volume.app.as_ref() == Some(&revision.app)
            && view.apps.is_empty()
            && !revision.data.managed.contains_key(&view.volume.name);
        is_own && view.volume.containers.iter().any(is_its)
    })
}

/// Returns the app that uses a volume, and the host with its data.
fn owner(all: &ClusterVolumes, name: &str) -> Result<(AppName, String), ApiError> {
    let found = all.hosts.iter().flat_map(|host| {
        let named = host.volumes.iter().filter(|view| view.volume.name == name);
        named.map(|view| (&host.host, view))
    });
    let found: Vec<_> = found.collect();
    if found.is_empty() {
        let known = all.hosts.iter().flat_map(|host| &host.volumes);
        let known = known.map(|view| view.volume.name.as_str());
        return Err(ApiError::user(format!("no host has volume `{name}`")).hint(did_you_mean(
            name,
            known,
            "run `muster volume ls` to see all volumes",
        )));
    }
    let used = found.iter().find(|(_, view)| view.used_on.is_none() && !view.apps.is_empty());
    let Some((host, view)) = used else {
        return Err(ApiError::user(format!("no app uses volume `{name}`"))
            .hint("start its app with `muster up` first"));
    };
    match view.apps.iter().collect::<Vec<_>>()[..] {
        [app] => Ok((app.clone(), (*host).clone())),
        ref apps => {
            let apps: Vec<String> = apps.iter().map(|app| format!("`{app}`")).collect();
            Err(ApiError::user(format!("several apps use volume `{name}`: {}", apps.join(", ")))
                .hint("run `muster down` for all but the one that created it, and start them again after the move"))
        }
    }
}
