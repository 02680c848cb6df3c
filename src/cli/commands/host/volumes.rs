//! `muster host drain --with-volumes`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::Context;
use crate::commands::volume::mv::{MoveArgs, move_volume};
use crate::errors::{CliError, Kind};
use muster_api::client::Client;
use muster_api::{Action, HostPlan, PinnedReplica, PlanMove};
use muster_model::{ReplicaId, is_path_name};

/// Changes the plan of a drain for replicas that can move with their volumes. Returns the new host of each volume.
pub(super) fn add_moves(plan: &mut HostPlan) -> BTreeMap<String, String> {
    let (moving, pinned): (Vec<PinnedReplica>, Vec<PinnedReplica>) =
        std::mem::take(&mut plan.stays).into_iter().partition(|replica| replica.fits.is_some());
    plan.stays = pinned;
    let targets = moving.iter().filter_map(|it| it.volume.clone().zip(it.fits.clone())).collect();
    for PinnedReplica { replica, volume, fits, .. } in moving {
        let subject = replica.to_string();
        for change in plan.changes.iter_mut().filter(|change| change.subject == subject) {
            change.action = Action::Move;
            change.host = fits.clone().unwrap_or_default();
            change.reason = format!("together with volume `{}`", volume.as_deref().unwrap_or("?"));
        }
        plan.leaving.push(replica);
    }
    targets
}

/// How the volumes of a drained host are moved.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moves {
    pub(super) replace: bool,
    pub(super) timeout: Duration,
}

impl Moves {
    fn args(self, volume: String, host: String) -> MoveArgs {
        let Self { replace, timeout, .. } = self;
        MoveArgs { replace, dry_run: false, timeout, volume, host }
    }

    /// Fails if a volume would have to replace an unused copy on its new host, and may not.
    pub(super) async fn check_targets(
        self,
        mut targets: impl Iterator<Item = (&String, &String)>,
        client: &Client,
    ) -> Result<(), CliError> {
        if self.replace {
            return Ok(());
        }
        let all = client.volumes().await?.hosts;
        let taken = targets.find(|(volume, host)| {
            let mut there = all.iter().filter(|it| it.host == **host).flat_map(|it| &it.volumes);
            !is_path_name(volume) && there.any(|view| view.volume.name == **volume)
        });
        taken.map_or(Ok(()), |(volume, host)| {
            Err(CliError::user(format!("host `{host}` has an unused copy of `{volume}`"))
                .hint("add `--replace`, which keeps that data as a local copy for 7 days"))
        })
    }

    /// Moves all volumes that keep replicas on a drained host, one after the other, to the `targets` that the plan has
    /// shown. Reports the volumes that cannot move.
    ///
    /// # Errors
    ///
    /// If the cluster does not answer, or a service does not start on its new host.
    pub(super) async fn run(
        self,
        host: &str,
        targets: &BTreeMap<String, String>,
        client: &Client,
        context: &Context,
    ) -> Result<(), CliError> {
        let mut tried = BTreeSet::new();
        loop {
            let pinned = client.host(host).await?.stays.into_iter();
            let mut movable = pinned.filter_map(|replica| Some((replica.volume?, replica.fits?)));
            let Some((volume, to)) = movable.find(|(volume, _)| !tried.contains(volume)) else {
                return Ok(());
            };
            tried.insert(volume.clone());
            let to = targets.get(&volume).cloned().unwrap_or(to);
            match move_volume(&self.args(volume.clone(), to), client, context).await {
                Ok(_) => {}
                // For example, because the service mounts a path that is not included.
                Err(error) if error.kind == Kind::User => {
                    context.printer.warn(&format!("volume `{volume}` stays on `{host}`: {error}"));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns the moves that keep the anonymous volumes of single replicas. These moves come before the drain, which
    /// would start these replicas elsewhere without their data.
    pub(super) async fn of_anonymous_volumes(
        self,
        plan: &mut HostPlan,
        client: &Client,
    ) -> Result<Vec<MoveArgs>, CliError> {
        let mut moves = Vec::new();
        let hosts =
            if plan.loses_data.is_empty() { Vec::new() } else { client.volumes().await?.hosts };
        for view in
            hosts.into_iter().filter(|one| one.host == plan.host).flat_map(|one| one.volumes)
        {
            let volume = view.volume.name;
            let is_owner = |id: &ReplicaId| {
                volume.starts_with(&format!("{}_{}-{}_", id.app, id.service, id.index))
            };
            let Some(index) = plan.loses_data.iter().position(is_owner) else { continue };
            let subject = plan.loses_data[index].to_string();
            let change = plan
                .changes
                .iter_mut()
                .find(|change| change.subject == subject && change.action == Action::Move);
            if let Some(change) = change
                && let Ok(Some(_)) = client.plan_move(&PlanMove { name: volume.clone() }).await
            {
                plan.loses_data.remove(index);
                change.reason = "together with its anonymous volumes".to_owned();
                moves.push(self.args(volume, change.host.clone()));
            }
        }
        Ok(moves)
    }
}
