//! Ranked hosts for the replicas of one deployment. Cached between replicas, so that placing many is fast: only hosts
//! whose load has changed are evaluated again.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

use super::load::{EMPTY_LOAD, HostLoad, service_key};
use super::{Load, Rejections, Request, attribute, is_strained, reject_with_load};
use crate::membership::coordinator::weight;
use crate::view::{ClusterView, HostView};
use muster_model::{Deployment, HostId, Liveness, ReplicaId};

/// Score of a host within its group. Lower is better; fields are compared in this order.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// Number of replicas of the same deployment.
    siblings: u32,
    /// Whether the replica currently runs on another host.
    elsewhere: bool,
    /// Whether the host is under high load.
    overloaded: bool,
    /// Total number of replicas.
    replicas: u32,
    /// Load in quarters.
    load: u8,
    /// Reserved memory in thousandths.
    memory: u64,
    /// Breaks ties: the same on every host, but different for each deployment.
    tiebreak: Reverse<u64>,
}

impl Rank {
    /// Returns the score of a host that does not run the replica at the moment. `tie` is its [`weight`] for the
    /// deployment.
    pub(super) fn new(service: &str, tie: u64, view: &HostView<'_>, carried: &HostLoad) -> Self {
        let memory = view.facts.capacity.memory.max(1);
        Self {
            siblings: carried.of_service(service),
            elsewhere: true,
            overloaded: is_strained(view),
            replicas: carried.replicas,
            load: view.facts.inventory.busy,
            memory: carried.reserved.memory.saturating_mul(1000) / memory,
            tiebreak: Reverse(tie),
        }
    }
}

/// Criteria with priority over [`Rank`]; lower is better.
type Priority = (bool, Vec<u32>);

/// Hosts that are equivalent for spreading.
#[derive(Debug, Default)]
struct Group {
    /// Their disks are full, so they cannot store missing images, or replicas failed to start there.
    last_resort: bool,
    /// Their values of the attributes to spread over.
    values: Vec<Option<String>>,
    /// Suitable hosts by index. Entries whose rank is outdated are skipped when they reach the top.
    best: BinaryHeap<Reverse<(Rank, usize)>>,
}

/// State of a host in the ranking.
#[derive(Debug)]
struct RankedHost<'a> {
    host: &'a HostId,
    /// Number of the deployment's replicas on it.
    n_replicas: u32,
    /// `None` if the host is not alive.
    group: Option<usize>,
    /// `None` if a filter rejects it.
    rank: Option<Rank>,
    tiebreak: u64,
}

/// Ranked hosts for replicas of a deployment that are not tied to a host.
#[derive(Debug)]
pub struct Ranking<'a> {
    service: String,
    groups: Vec<Group>,
    /// All hosts, sorted by id.
    places: Vec<RankedHost<'a>>,
    /// Number of the deployment's replicas by value of each attribute to spread over.
    spread: Vec<BTreeMap<Option<String>, u32>>,
    /// Number of processed load changes.
    seen: usize,
    /// Why no host was suitable, and after how many changes.
    refusal: Option<(usize, Rejections)>,
}

/// Returns the values of a host for the attributes to spread over.
fn values(deployment: &Deployment, host: &HostId, view: &HostView<'_>) -> Vec<Option<String>> {
    let labels = deployment.placement.spread.iter();
    labels.map(|label| attribute(label, host, view).map(str::to_owned)).collect()
}

/// Returns the score of a host with this load, or `None` if a filter rejects it.
fn rank(
    (deployment, service): (&Deployment, &str),
    host: &HostId,
    view: &HostView<'_>,
    tie: u64,
    (carried, brake): (&HostLoad, bool),
) -> Option<Rank> {
    let is_rejected = !view.is_schedulable()
        || reject_with_load((deployment, service), host, view, (carried, brake)).is_some();
    (!is_rejected).then(|| Rank::new(service, tie, view, carried))
}

impl<'a> Ranking<'a> {
    /// Ranks the hosts of `view` for replicas like this one.
    pub fn new(
        view: &ClusterView<'a>,
        replica: &ReplicaId,
        deployment: &Deployment,
        load: &Load,
    ) -> Self {
        let service = service_key(replica);
        let mut spread = vec![BTreeMap::new(); deployment.placement.spread.len()];
        let mut kinds: BTreeMap<(bool, Vec<Option<String>>), usize> = BTreeMap::new();
        // An app may have thousands of deployments, each with a ranking of all hosts. Sorted lists take a fraction of
        // the time that maps need.
        let mut places = Vec::with_capacity(view.hosts.len());
        let mut best: Vec<Vec<Reverse<(Rank, usize)>>> = Vec::new();
        let mut loads = load.in_order().peekable();
        for (&host, host_view) in &view.hosts {
            // Without spread attributes, all hosts belong to one group.
            let values = values(deployment, host, host_view);
            while loads.next_if(|(other, _)| *other < host).is_some() {}
            let carried = loads.next_if(|(other, _)| *other == host);
            let carried = carried.map_or(&EMPTY_LOAD, |(_, carried)| carried);
            let n_replicas = carried.of_service(&service);
            for (counts, value) in spread.iter_mut().zip(&values) {
                *counts.entry(value.clone()).or_default() += n_replicas;
            }
            let mut ranked = RankedHost { host, n_replicas, group: None, rank: None, tiebreak: 0 };
            if host_view.liveness == Liveness::Alive {
                let is_last = host_view.facts.disk_full || load.avoids(&service, host);
                let group = *kinds.entry((is_last, values)).or_insert_with(|| {
                    best.push(Vec::new());
                    best.len() - 1
                });
                ranked.group = Some(group);
                ranked.tiebreak = weight(&service, host);
                let carried = (carried, load.brake);
                ranked.rank =
                    rank((deployment, &service), host, host_view, ranked.tiebreak, carried);
                let index = places.len();
                best[group].extend(ranked.rank.clone().map(|rank| Reverse((rank, index))));
            }
            places.push(ranked);
        }
        let mut groups: Vec<Group> =
            best.into_iter().map(|best| Group { best: best.into(), ..Group::default() }).collect();
        for ((last, values), group) in kinds {
            (groups[group].last_resort, groups[group].values) = (last, values);
        }
        Self { service, groups, places, spread, seen: load.n_changes(), refusal: None }
    }

    fn index(&self, host: &HostId) -> Option<usize> {
        self.places.binary_search_by(|ranked| ranked.host.cmp(host)).ok()
    }

    /// Returns the best host for a replica that runs on `current`, if anywhere.
    pub fn best(
        &mut self,
        view: &ClusterView<'a>,
        deployment: &Deployment,
        load: &Load,
        current: Option<&HostId>,
    ) -> Option<&'a HostId> {
        self.refresh(view, deployment, load);
        if load.refusal(&self.service, current.is_some()).is_some() {
            return None;
        }
        let current = current.and_then(|current| self.index(current));
        let others = (0..self.groups.len()).filter_map(|group| {
            let (rank, index) = self.best_in_group(group, current)?;
            Some((self.priority(&self.groups[group]), rank, index))
        });
        let others: Vec<(Priority, Rank, usize)> = others.collect();
        let current_rank = current.and_then(|index| {
            let ranked = &self.places[index];
            let rank = Rank { elsewhere: false, ..ranked.rank.clone()? };
            Some((self.priority(&self.groups[ranked.group?]), rank, index))
        });
        others.into_iter().chain(current_rank).min().map(|(.., index)| self.places[index].host)
    }

    /// Returns the best host of a group other than `current`.
    fn best_in_group(&mut self, group: usize, current: Option<usize>) -> Option<(Rank, usize)> {
        let best = &mut self.groups[group].best;
        let mut own = None;
        let found = loop {
            let Some(Reverse((rank, index))) = best.peek() else { break None };
            let counts = self.places[*index].rank.as_ref() == Some(rank);
            if counts && Some(*index) != current {
                break Some((rank.clone(), *index));
            }
            own = best.pop().filter(|_| counts).or(own);
        };
        best.extend(own);
        found
    }

    /// Returns the number of replicas on equivalent hosts, by spread attribute, and on the host itself; lower is
    /// better.
    pub fn evenness(&self, host: &HostId) -> Option<(Vec<u32>, u32)> {
        let ranked = &self.places[self.index(host)?];
        let (_, counts) = self.priority(&self.groups[ranked.group?]);
        Some((counts, ranked.n_replicas))
    }

    /// Returns why no host is suitable.
    pub fn rejections(
        &mut self,
        request: Request<'_>,
        view: &ClusterView<'a>,
        load: &Load,
    ) -> Rejections {
        if let Some(rejections) = load.refusal(&self.service, request.current.is_some()) {
            return rejections.clone();
        }
        let now = load.n_changes();
        match &self.refusal {
            Some((then, rejections)) if *then == now => rejections.clone(),
            Some(_) | None => {
                let rejections = Rejections::of(request, view, load);
                self.refusal = Some((now, rejections.clone()));
                rejections
            }
        }
    }

    /// Updates hosts whose load has changed.
    fn refresh(&mut self, view: &ClusterView<'a>, deployment: &Deployment, load: &Load) {
        let changed: BTreeSet<&HostId> = load.changes_since(self.seen).iter().collect();
        self.seen = load.n_changes();
        for host in changed {
            let Some((host_view, index)) = view.hosts.get(host).zip(self.index(host)) else {
                continue;
            };
            let values = values(deployment, host, host_view);
            self.update_count(index, &values, load);
            self.rank(index, host_view, deployment, load);
        }
    }

    /// Updates the number of the deployment's replicas on a host.
    fn update_count(&mut self, index: usize, values: &[Option<String>], load: &Load) {
        let ranked = &mut self.places[index];
        let now = load.on(ranked.host).of_service(&self.service);
        let before = std::mem::replace(&mut ranked.n_replicas, now);
        for (counts, value) in self.spread.iter_mut().zip(values) {
            let count = counts.entry(value.clone()).or_default();
            *count = (*count + now).saturating_sub(before);
        }
    }

    fn rank(&mut self, index: usize, view: &HostView<'_>, deployment: &Deployment, load: &Load) {
        let ranked = &mut self.places[index];
        let Some(group) = ranked.group else { return };
        let carried = (load.on(ranked.host), load.brake);
        let rank = rank((deployment, &self.service), ranked.host, view, ranked.tiebreak, carried);
        if rank != ranked.rank {
            self.groups[group].best.extend(rank.clone().map(|rank| Reverse((rank, index))));
            ranked.rank = rank;
        }
    }

    fn priority(&self, group: &Group) -> Priority {
        let counts = self.spread.iter().zip(&group.values);
        let counts = counts.map(|(counts, value)| counts.get(value).copied().unwrap_or_default());
        (group.last_resort, counts.collect())
    }
}
