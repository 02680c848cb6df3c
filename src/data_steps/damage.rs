//! Detects damage that blocks a takeover, and lets a user accept the loss. The disk of a copy may only be late, and
//! the failed host may still have what the copy lacks, so muster never accepts a loss by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::host::{Content, Host, Place, StoredCopy};
use crate::{fallback, retire};
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::standby::damage::{self, Damage, is_waived};
use muster_logic::volumes::standby::is_chosen;
use muster_logic::volumes::standby::work::{incoming_takeover, work};
use muster_model::{AppName, Failure, HostStandbys, Integrity, Takeover};

/// Verifies a standby copy whose source has failed, and reports the result for the choice of a successor.
pub async fn verify(host: &impl Host, name: &str) -> Result<(), Failure> {
    let _lock = host.lock(name, Duration::ZERO).await?;
    let key = name.to_owned();
    // A takeover may have begun to rename the files before the lock was free.
    let read = move |core: &Core| {
        let copy = core.state().standbys_of(core.me())?.copies.get(&key)?;
        damage::copies_to_verify(&core.view()).contains(&key).then(|| copy.clone())
    };
    let Some(listed) = host.query(read).await? else { return Ok(()) };
    let stored = host.stored_copy(name).await.unwrap_or_else(|failure| {
        tracing::warn!(copy = name, reason = failure.reason, "cannot read a standby copy");
        None
    });
    let is_intact = stored.is_some_and(|stored| stored.present.is_superset(&listed.volumes));
    let integrity = if is_intact { Integrity::Intact } else { Integrity::Damaged };
    if listed.integrity == Some(integrity) {
        return Ok(());
    }
    tracing::info!(copy = name, ?integrity, "verified a standby copy");
    host.report(StandbyEvent::Verified(name.to_owned(), integrity)).await
}

/// The incomplete takeovers of this host.
#[derive(Debug)]
pub(crate) struct PendingTakeovers {
    pub(crate) report: HostStandbys,
    /// By volume.
    pub(crate) takeovers: BTreeMap<String, Takeover>,
    /// The volumes and databases whose damage a user has accepted.
    pub(crate) waived: BTreeSet<String>,
}

impl PendingTakeovers {
    pub(crate) fn read(core: &Core) -> Self {
        let view = core.view();
        let planned = view.plans.values().flat_map(|plan| plan.takeovers.keys());
        let takeovers = BTreeMap::from_iter(planned.filter_map(|name| {
            let takeover = incoming_takeover(&view, awaits_takeover(&view, name, view.me)?, name)?;
            Some((name.clone(), takeover.clone()))
        }));
        let waived = takeovers.iter().flat_map(|(volume, takeover)| {
            let names = [volume].into_iter().chain(&takeover.in_sync);
            names.filter(|name| is_waived(&view, name, takeover)).cloned()
        });
        let (report, waived) = (view.state.standbys_of(view.me).cloned(), waived.collect());
        Self { report: report.unwrap_or_default(), takeovers, waived }
    }

    /// Returns the unwaived damage to one part of a standby copy.
    pub(crate) async fn check_part(
        &self,
        host: &impl Host,
        (copy, stored): (&str, &StoredCopy),
        (volume, number): (&str, u64),
    ) -> Result<Vec<Damage>, Failure> {
        let (is_waived, changed) = (self.waived.contains(volume), stored.damage.get(volume));
        if !stored.present.contains(volume) && changed.is_none() {
            let is_fine = is_waived || self.is_installed(host, copy, (volume, number)).await?;
            return Ok(if is_fine { Vec::new() } else { vec![Damage::Missing] });
        }
        let listed = self.report.copies.get(copy);
        let is_rolled_back = listed.is_some_and(|it| stored.state.sequence < it.sequence);
        let files = changed.cloned().or(is_rolled_back.then_some(Damage::RolledBack));
        let mut all = Vec::from_iter(files.filter(|_| !is_waived));
        let promised = self.takeovers.get(volume).into_iter().flat_map(|it| &it.in_sync);
        for database in promised.filter(|name| !self.waived.contains(*name)) {
            if let Some(log) = stored.state.logs.get(database).filter(|log| log.volume == volume)
                && let Some(reason) = host.check_log(copy, &stored.state, log).await?
            {
                all.push(Damage::Log { database: database.clone(), reason });
            }
        }
        Ok(all)
    }

    /// Like [`Self::check_part`], for the files that a move has left behind.
    pub(crate) async fn check_fallback(
        &self,
        host: &impl Host,
        copy: &str,
        volume: &str,
    ) -> Result<Vec<Damage>, Failure> {
        match self.report.fallbacks.get(copy).filter(|_| !self.waived.contains(volume)) {
            Some(fallback) => Ok(Vec::from_iter(fallback::check(host, volume, fallback).await?)),
            None => Ok(Vec::new()),
        }
    }

    /// Returns true if an earlier attempt has renamed the part of a copy into its volume.
    pub(crate) async fn is_installed(
        &self,
        host: &impl Host,
        copy: &str,
        (volume, number): (&str, u64),
    ) -> Result<bool, Failure> {
        Ok(self.report.cleared.get(volume) == Some(&number)
            && host.content(Place::Part { copy, volume }).await? != Content::Files
            && host.exists(volume).await?
            && (!self.report.awaits_files.contains(volume)
                || host.content(Place::Volume(volume)).await? == Content::Files))
    }
}

/// Fails with the remedy if there is any damage, keyed by volume.
pub(crate) async fn fail_if_damaged(
    host: &impl Host,
    mut all: BTreeMap<String, Vec<Damage>>,
) -> Result<(), Failure> {
    all.retain(|_, damage| !damage.is_empty());
    if all.is_empty() {
        return Ok(());
    }
    Err(host.query(move |core| damage::failure(&core.view(), &all)).await?)
}

/// Returns the damage of volumes whose copy is gone.
pub(crate) fn missing<'a>(
    volumes: impl IntoIterator<Item = &'a String>,
) -> BTreeMap<String, Vec<Damage>> {
    volumes.into_iter().map(|name| (name.clone(), vec![Damage::Missing])).collect()
}

/// A takeover that needs a user's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocked {
    /// Number of the takeover.
    pub number: u64,
    /// What is wrong with the volume's copy.
    pub damage: Vec<Damage>,
}

/// Returns the blocked takeovers, keyed by volume.
pub async fn blocked(host: &impl Host) -> Result<BTreeMap<String, Blocked>, Failure> {
    let (pending, chosen) = (host.query(PendingTakeovers::read).await?, promotions(host).await?);
    let mut found = missing(pending.takeovers.keys());
    for (name, copy) in pending.report.copies_and_fallbacks() {
        let parts = Vec::from_iter(pending.takeovers.iter().filter(|(volume, takeover)| {
            copy.volumes.contains(*volume) && is_chosen(copy, takeover)
        }));
        let is_fallback = pending.report.fallbacks.contains_key(name);
        let is_read = !is_fallback && !parts.is_empty();
        let stored = if is_read { host.stored_copy(name).await? } else { None };
        let mut results = BTreeMap::new();
        for (volume, &Takeover { number, .. }) in parts {
            let damage = match &stored {
                Some(stored) => pending.check_part(host, (name, stored), (volume, number)).await?,
                None if is_fallback => pending.check_fallback(host, name, volume).await?,
                None => vec![Damage::Missing],
            };
            results.insert(volume.clone(), damage);
        }
        // The other parts of a damaged copy only count if the takeover uses that copy.
        if results.values().all(Vec::is_empty) || chosen.iter().any(|(_, it)| it.copy == *name) {
            results.retain(|volume, _| !found[volume].is_empty());
            found.extend(results);
        }
    }
    let all = found.into_iter().filter(|(_, damage)| !damage.is_empty()).map(|(volume, damage)| {
        let number = pending.takeovers[&volume].number;
        (volume, Blocked { number, damage })
    });
    Ok(all.collect())
}

/// Lets a blocked takeover continue with what is left of one volume. The other volumes keep their copies. If the copy
/// as a whole is unusable, ends the takeover without the data, and sets the remains aside.
pub async fn give_up(host: &impl Host, volume: &str, blocked: &Blocked) -> Result<(), Failure> {
    let PendingTakeovers { report, takeovers, .. } = host.query(PendingTakeovers::read).await?;
    let Some(takeover) = takeovers.get(volume).filter(|it| it.number == blocked.number) else {
        return Ok(());
    };
    let waive = |name: &str| StandbyEvent::Waived(name.to_owned(), (takeover.number, takeover.at));
    for damage in &blocked.damage {
        let name = if let Damage::Log { database, .. } = damage { database } else { volume };
        host.report(waive(name)).await?;
    }
    if blocked.damage.iter().all(|damage| matches!(damage, Damage::Log { .. })) {
        return Ok(());
    }
    for (_, StandbyPromotion { copy, volumes, .. }) in promotions(host).await? {
        if volumes.values().any(|spec| spec.name == volume)
            && (report.fallbacks.contains_key(&copy) || host.stored_copy(&copy).await?.is_some())
        {
            return Ok(());
        }
    }
    for (copy, _) in report.copies.iter().filter(|(_, copy)| copy.volumes.contains(volume)) {
        retire::orphaned_copy(host, copy).await?;
    }
    host.report(StandbyEvent::TookOver([volume.to_owned()].into(), takeover.number)).await
}

/// Returns the copies that pending takeovers will promote, with their apps. Omits copies that this host no longer lists.
pub(crate) async fn promotions(
    host: &impl Host,
) -> Result<Vec<(AppName, StandbyPromotion)>, Failure> {
    let now = host.now().await;
    host.query(move |core| work(&core.view(), now).takeovers).await
}
