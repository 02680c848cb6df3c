//! The spanning tree for broadcasts, which delivers each update once per host. Anti-entropy repairs losses.
//!
//! Plumtree (Leitão, Pereira, Rodrigues 2007) finds its tree by pruning duplicates, because its nodes only know a few
//! others. Here, every host knows all members, so all compute the same tree without messages: a heap of the sorted ids.

use crate::membership::Membership;
use muster_model::{HostId, Liveness};

/// Maximum number of peers for direct broadcast, without forwarding.
const DIRECT_BROADCAST_MAX: usize = 8;
/// Children per host. More would shorten the paths, but each is another copy for one uplink to send.
const FANOUT: usize = 4;

/// The neighbours of one host.
#[derive(Debug, Clone, Default)]
pub struct Tree {
    /// The hosts behind each edge: the neighbour, or if that is down, its own neighbours.
    branches: Vec<Vec<HostId>>,
    /// See [`Membership::changes`].
    version: Option<u64>,
}

impl Tree {
    /// Returns true if updates pass through other hosts. In a small cluster, their writer sends them to all.
    pub fn has_hops(membership: &Membership) -> bool {
        membership.members().len() > DIRECT_BROADCAST_MAX
    }

    /// Follows changes of the membership.
    pub fn update(&mut self, me: &HostId, membership: &Membership) {
        if self.version.replace(membership.changes()) != self.version {
            let members = membership.members().iter();
            self.branches = branches(me, members.map(|(id, it)| (id, it.liveness)).collect());
        }
    }

    /// Returns groups of neighbours. An update goes to every group except its source.
    pub fn branches(&self) -> &[Vec<HostId>] {
        &self.branches
    }

    /// Returns true if a host pushes updates to this one.
    pub fn is_neighbour(&self, host: &HostId) -> bool {
        self.branches.iter().any(|branch| branch.contains(host))
    }

    /// Returns true if updates from a host must be forwarded.
    pub fn forwards(&self, from: &HostId) -> bool {
        self.branches.iter().any(|branch| !branch.contains(from))
    }
}

/// `hosts` are the others in order. Those that are down keep their place, so that a
/// failure only changes the tree around it.
fn branches<'h>(me: &'h HostId, mut hosts: Vec<(&'h HostId, Liveness)>) -> Vec<Vec<HostId>> {
    if hosts.len() <= DIRECT_BROADCAST_MAX {
        return vec![
            hosts
                .into_iter()
                .filter(|host| host.1 != Liveness::Dead)
                .map(|host| host.0.clone())
                .collect(),
        ];
    }
    let own = hosts.partition_point(|(id, _)| *id < me);
    hosts.insert(own, (me, Liveness::Alive));
    let adjacent = |at: usize| {
        let children = at * FANOUT + 1..hosts.len().min(at * FANOUT + 1 + FANOUT);
        at.checked_sub(1).map(|before| before / FANOUT).into_iter().chain(children)
    };
    let branch = |first: usize| {
        let (mut recipients, mut edges) = (Vec::new(), vec![(own, first)]);
        while let Some((from, at)) = edges.pop() {
            // A suspect may only be slow, so it still receives updates, but no host depends on it.
            let (id, liveness) = hosts[at];
            if liveness != Liveness::Dead {
                recipients.push(id.clone());
            }
            if liveness != Liveness::Alive {
                edges.extend(adjacent(at).filter(|to| *to != from).map(|to| (at, to)));
            }
        }
        recipients
    };
    adjacent(own).map(branch).filter(|branch| !branch.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn news_reaches_every_live_host_exactly_once() {
        for (n, down) in
            [(3, vec![]), (9, vec![4]), (10, vec![]), (30, vec![0]), (50, vec![0, 1, 5, 49])]
        {
            let ids: Vec<HostId> = (0..n).map(|n| HostId::new(format!("{n:02}"))).collect();
            let all = || {
                ids.iter().enumerate().map(|(n, id)| {
                    (id, if down.contains(&n) { Liveness::Dead } else { Liveness::Alive })
                })
            };
            let alive: Vec<HostId> =
                all().filter(|host| host.1 == Liveness::Alive).map(|host| host.0.clone()).collect();
            for origin in &alive {
                let (mut reached, mut messages) =
                    (Vec::new(), vec![(origin.clone(), origin.clone())]);
                while let Some((from, to)) = messages.pop().filter(|_| reached.len() <= n) {
                    let own = branches(&to, all().filter(|host| *host.0 != to).collect());
                    let next = own.into_iter().filter(|branch| !branch.contains(&from)).flatten();
                    messages.extend(next.map(|next| (to.clone(), next)));
                    reached.push(to);
                }
                reached.sort();
                assert_eq!(reached, alive, "from {origin} of {n}");
            }
        }
    }
}
