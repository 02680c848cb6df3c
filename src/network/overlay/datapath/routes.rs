//! The other hosts, as the datapath knows them.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};

use super::link::{Link, PeerConfig};
use crate::overlay::table::Table;
use muster_swarm::TunnelKeys;
use muster_swarm::wire::{Hop, Session, Tag};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Config {
    pub(crate) pool: Ipv4Net,
    /// The subnet of this host.
    pub(crate) subnet: Ipv4Net,
    pub(crate) peers: Vec<PeerConfig>,
}

/// What a datapath passes to its successor. Only one may ever start from it, or nonces would repeat.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pool: Ipv4Net,
    subnet: Ipv4Net,
    peers: Vec<(PeerConfig, Link)>,
}

pub(super) struct Peer {
    pub(super) config: PeerConfig,
    link: Mutex<Link>,
}

impl Peer {
    pub(super) fn link(&self) -> MutexGuard<'_, Link> {
        // The packet number is incremented before use, so a panic cannot cause nonce reuse.
        self.link.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[derive(Default)]
pub(super) struct Routes {
    pub(super) pool: Ipv4Net,
    pub(super) subnet: Ipv4Net,
    pub(super) peers: Table<Peer>,
    by_session: HashMap<Session, Ipv4Net>,
}

impl Routes {
    pub(super) fn restore(Snapshot { pool, subnet, peers }: Snapshot) -> Self {
        let mut by_session = HashMap::new();
        let peers = peers.into_iter().map(|(config, link)| {
            by_session
                .extend(link.sessions.iter().map(|one| (one.opener.session(), config.subnet)));
            (config.subnet, Peer { config, link: Mutex::new(link) })
        });
        Self { pool, subnet, peers: peers.collect(), by_session }
    }

    pub(super) fn into_snapshot(self) -> Snapshot {
        let take = |peer: &Peer| (peer.config.clone(), std::mem::take(&mut *peer.link()));
        Snapshot {
            pool: self.pool,
            subnet: self.subnet,
            peers: self.peers.iter().map(take).collect(),
        }
    }

    /// Replaces the hosts. Those that are missing lose their sessions.
    pub(super) fn configure(&mut self, now: Instant, Config { pool, subnet, peers }: Config) {
        let peers = peers.into_iter().map(|mut config| {
            let known = self.peers.get(config.subnet).filter(|old| old.config.tag == config.tag);
            let Some(known) = known else { return (config, Link::default()) };
            config.hop = config.hop.or(known.config.hop);
            config.packet_max = config.packet_max.or(known.config.packet_max);
            let mut link = std::mem::take(&mut *known.link());
            link.set_connected(now, &config.connected);
            (config, link)
        });
        *self = Self::restore(Snapshot { pool, subnet, peers: peers.collect() });
    }

    /// Returns `None` if the host is unknown, or the id of the session is taken.
    pub(super) fn add_session(&mut self, subnet: Ipv4Net, keys: TunnelKeys) -> Option<&Peer> {
        let id = keys.incoming.session;
        let peer = self.peers.get(subnet).filter(|_| !self.by_session.contains_key(&id))?;
        self.by_session.insert(id, subnet);
        peer.link().add(Instant::now(), keys);
        Some(peer)
    }

    pub(super) fn sender_of(&self, session: Session) -> Option<&Peer> {
        self.peers.get(*self.by_session.get(&session)?)
    }

    /// Returns where to relay a packet, and the tag of its sender. Both must be reached directly, so nothing loops.
    pub(super) fn relay(&self, from: SocketAddr, target: Tag) -> Option<(Hop, Tag)> {
        let direct = || {
            let hops =
                self.peers.iter().filter_map(|peer| Some((peer.config.hop?, peer.config.tag)));
            hops.filter(|(hop, _)| hop.relayed_to.is_none())
        };
        let (_, sender) = direct().find(|(hop, _)| hop.to == from)?;
        Some((direct().find(|(_, tag)| *tag == target)?.0, sender))
    }
}
