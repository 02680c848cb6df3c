//! Detects damage that blocks a takeover, and lets a user accept the loss. The disk of a copy may only be late, and
//! the failed host may still have what the copy lacks, so muster never accepts a loss by itself.

use std::collections::{BTreeMap, BTreeSet};

use crate::host::{Content, Host, Place, StoredCopy};
use crate::{fallback, retire};
use muster_logic::core::{Core, StandbyEvent};
use muster_logic::host::operation::StandbyPromotion;
use muster_logic::volumes::handover::awaits_takeover;
use muster_logic::volumes::standby::damage::{Damage, is_waived};
use muster_logic::volumes::standby::work::{incoming_takeover, work};
use muster_model::{AppName, Failure, HostStandbys, Takeover};

/// The incomplete takeovers of this host.
#[derive(Debug)]
pub(crate) struct PendingTakeovers {
    pub(crate) report: HostStandbys,
    /// By volume.
    takeovers: BTreeMap<String, Takeover>,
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

    /// Returns what is wrong with one part of a standby copy, unless a user has accepted it.
    pub(crate) async fn check_part(
        &self,
        host: &impl Host,
        (copy, stored): (&str, &StoredCopy),
        (volume, number): (&str, u64),
    ) -> Result<Option<Damage>, Failure> {
        if self.waived.contains(volume) {
            return Ok(None);
        }
        if !stored.present.contains(volume) {
            let damage = stored.damage.get(volume).cloned().unwrap_or(Damage::Missing);
            let is_installed = self.is_installed(host, copy, (volume, number)).await?;
            return Ok((!is_installed).then_some(damage));
        }
        if self.report.copies.get(copy).is_some_and(|it| stored.state.sequence < it.sequence) {
            return Ok(Some(Damage::RolledBack));
        }
        let promised = self.takeovers.get(volume).into_iter().flat_map(|it| &it.in_sync);
        for database in promised.filter(|name| !self.waived.contains(*name)) {
            if let Some(log) = stored.state.logs.get(database).filter(|log| log.volume == volume)
                && let Some(reason) = host.check_log(copy, &stored.state, log).await?
            {
                return Ok(Some(Damage::Log { database: database.clone(), reason }));
            }
        }
        Ok(None)
    }

    /// Like [`Self::check_part`], for the files that a move has left behind.
    pub(crate) async fn check_fallback(
        &self,
        host: &impl Host,
        copy: &str,
        volume: &str,
    ) -> Result<Option<Damage>, Failure> {
        match self.report.fallbacks.get(copy).filter(|_| !self.waived.contains(volume)) {
            Some(fallback) => fallback::check(host, volume, fallback).await,
            None => Ok(None),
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
            && host.exists(volume).await?)
    }
}

/// Returns the error for a volume whose copy has this damage.
pub(crate) async fn failure(host: &impl Host, volume: &str, damage: Damage) -> Failure {
    let volume = volume.to_owned();
    let described = host.query(move |core| damage.failure(&core.view(), &volume)).await;
    described.unwrap_or_else(|failure| failure)
}

/// A takeover that needs a user's decision.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Blocked {
    /// Number of the takeover.
    pub number: u64,
    /// What is wrong with the volume's copy.
    pub damage: Damage,
}

/// Returns the blocked takeovers, keyed by volume.
pub async fn blocked(host: &impl Host) -> Result<BTreeMap<String, Blocked>, Failure> {
    let (pending, chosen) = (host.query(PendingTakeovers::read).await?, promotions(host).await?);
    let mut found =
        BTreeMap::from_iter(pending.takeovers.keys().map(|name| (name, Some(Damage::Missing))));
    for (name, copy) in pending.report.copies_and_fallbacks() {
        let parts = Vec::from_iter(pending.takeovers.iter().filter(|(volume, takeover)| {
            copy.volumes.contains(*volume)
                && (&copy.from, copy.number + 1) == (&takeover.from, takeover.number)
        }));
        let is_fallback = pending.report.fallbacks.contains_key(name);
        let is_read = !is_fallback && !parts.is_empty();
        let stored = if is_read { host.stored_copy(name).await? } else { None };
        let mut results = BTreeMap::new();
        for (volume, &Takeover { number, .. }) in parts {
            let damage = match &stored {
                Some(stored) => pending.check_part(host, (name, stored), (volume, number)).await?,
                None if is_fallback => pending.check_fallback(host, name, volume).await?,
                None => Some(Damage::Missing),
            };
            results.insert(volume, damage);
        }
        // The other parts of a damaged copy only count if the takeover uses that copy.
        if results.values().all(Option::is_none) || chosen.iter().any(|(_, it)| it.copy == *name) {
            results.retain(|volume, _| found[volume].is_some());
            found.extend(results);
        }
    }
    let all = found.into_iter().filter_map(|(volume, damage)| {
        Some((
            volume.clone(),
            Blocked { number: pending.takeovers[volume].number, damage: damage? },
        ))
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
    if let Damage::Log { database, .. } = &blocked.damage {
        return host.report(waive(database)).await;
    }
    host.report(waive(volume)).await?;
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
