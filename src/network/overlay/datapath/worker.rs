//! A thread that forwards packets in both directions.
//!
//! The kernel sends the packets of a flow to the queue that last received one of them. So a reply is often waiting when
//! the write of a request returns, and no other thread has to wake up.

use std::borrow::Cow;
use std::io;
use std::net::IpAddr;
use std::os::fd::{BorrowedFd, OwnedFd};
use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard};
use std::time::Instant;

use bytes::Bytes;
use quinn_udp::RecvMeta;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;

use super::bundle::{pack, unpack};
use super::clients::Clients;
use super::frame::Frame;
use super::link::{ACCEPTS_BUNDLES, Link, PING, PONG};
use super::routes::{Peer, Routes};
use super::tun::{Batch, Writer};
use super::udp::{BUFFER_SIZE, BUFFERS, Socket};
use crate::overlay::table::{
    ExternalPacket, admits, classify_external, is_client, packet_addresses, routing_address,
};
use muster_swarm::Sent;
use muster_swarm::wire::{self, HEADER_LEN, Kind, Session, Tag};

/// The state of all workers. A panic leaves no partial entries in it.
#[derive(Default)]
pub(super) struct Shared {
    pub(super) routes: RwLock<Routes>,
    /// The socket for frames, while an agent is attached.
    pub(super) agent: RwLock<Option<OwnedFd>>,
    clients: Mutex<Clients>,
}

impl Shared {
    pub(super) fn routes(&self) -> RwLockReadGuard<'_, Routes> {
        self.routes.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn clients(&self) -> MutexGuard<'_, Clients> {
        self.clients.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn send_to_agent(&self, frame: Frame, packet: &[u8]) -> bool {
        let agent = self.agent.read().unwrap_or_else(PoisonError::into_inner);
        agent.as_ref().is_some_and(|agent| frame.send(agent, packet))
    }
}

/// What a UDP packet is.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// A container packet for this host, after a relay's header of this length.
    Data(Session, usize),
    /// A packet for another host.
    Relay(Tag),
    Other,
}

fn classify(packet: &[u8]) -> Class {
    let inner = || wire::session(&packet[HEADER_LEN..]);
    let class = match wire::parse(packet) {
        None => wire::session(packet).map(|session| Class::Data(session, 0)),
        Some((Kind::Forwarded, _)) => inner().map(|session| Class::Data(session, HEADER_LEN)),
        Some((Kind::Forward, target)) => inner().map(|_| Class::Relay(target)),
        Some((Kind::Probe, _)) => None,
    };
    class.unwrap_or(Class::Other)
}

/// Decrypted packets from one read, grouped by consecutive sender. Encryption overhead splits a 64 KiB TCP segment
/// across two datagrams, and delivering both together lets the writer coalesce it again.
#[derive(Default)]
struct Opened<'r, 'p>(Vec<(&'r Peer, Vec<&'p [u8]>)>);

impl<'r, 'p> Opened<'r, 'p> {
    fn add(&mut self, peer: &'r Peer, packets: Vec<&'p [u8]>) {
        match self.0.last_mut() {
            Some((last, run)) if std::ptr::eq(*last, peer) => run.extend(packets),
            Some(_) | None => self.0.push((peer, packets)),
        }
    }
}

pub(super) struct Worker<'w> {
    shared: &'w Shared,
    socket: Socket<'w>,
    queue: BorrowedFd<'w>,
    writer: Writer,
}

impl<'w> Worker<'w> {
    pub(super) fn new(
        shared: &'w Shared,
        socket: BorrowedFd<'w>,
        queue: BorrowedFd<'w>,
    ) -> io::Result<Self> {
        Ok(Self { shared, socket: Socket::new(socket)?, queue, writer: Writer::default() })
    }

    /// Forwards packets until `stop` is readable. Every packet read by then has been passed on.
    ///
    /// # Errors
    ///
    /// If the device was deleted.
    pub(super) fn run(mut self, stop: BorrowedFd<'_>) -> io::Result<()> {
        let (mut batch, mut space) = (Batch::new(), vec![0; BUFFERS * BUFFER_SIZE]);
        let mut files = [stop, self.socket.file, self.queue]
            .map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN));
        loop {
            retry_on_intr(|| poll(&mut files, None))?;
            let [must_stop, has_input, _] = files.each_ref().map(|file| !file.revents().is_empty());
            if must_stop {
                return Ok(());
            }
            let routes = self.shared.routes();
            if has_input {
                let metas = self.socket.receive(&mut space);
                let mut opened = Opened::default();
                for (meta, buffer) in metas.zip(space.chunks_mut(BUFFER_SIZE)) {
                    self.forward_inbound(&routes, &mut buffer[..meta.len], &meta, &mut opened);
                }
                for (peer, packets) in opened.0 {
                    self.deliver(&routes, peer, &packets);
                }
            }
            self.forward_outbound(&routes, &batch.read(self.queue)?);
        }
    }

    /// Handles a packet from the agent.
    pub(super) fn handle_frame(&mut self, frame: Frame, packet: &mut [u8]) {
        let routes = self.shared.routes();
        match (frame, classify(packet)) {
            (Frame::Plain(subnet), _) => {
                if let Some(peer) = routes.peers.get(subnet) {
                    self.deliver(&routes, peer, &[packet]);
                }
            }
            (Frame::Sealed, Class::Data(session, skip)) => {
                let sealed = std::iter::once(&mut packet[skip..]);
                if let Some((peer, packets)) = self.open(&routes, session, sealed) {
                    self.deliver(&routes, peer, &packets);
                }
            }
            (Frame::Sealed | Frame::Stray { .. } | Frame::Active { .. }, _) => {}
        }
    }

    /// The kernel merges consecutive packets from one address (GRO), whatever they contain.
    fn forward_inbound<'r, 'p>(
        &mut self,
        routes: &'r Routes,
        mut buffer: &'p mut [u8],
        meta: &RecvMeta,
        opened: &mut Opened<'r, 'p>,
    ) {
        let stride = meta.stride.max(1);
        while let Some(class) = buffer.chunks(stride).next().map(classify) {
            let same = buffer.chunks(stride).take_while(|packet| classify(packet) == class);
            let length = same.map(<[u8]>::len).sum();
            let (run, rest) = buffer.split_at_mut(length);
            buffer = rest;
            if let Class::Data(session, skip) = class {
                let sealed = run.chunks_mut(stride).map(|packet| &mut packet[skip..]);
                if let Some((peer, packets)) = self.open(routes, session, sealed) {
                    opened.add(peer, packets);
                }
            } else if let Class::Relay(target) = class
                && let Some((hop, sender)) = routes.relay(meta.addr, target)
            {
                for packet in run.chunks_mut(stride) {
                    packet[..HEADER_LEN].copy_from_slice(&wire::header(Kind::Forwarded, sender));
                }
                self.socket.transmit(hop, run, stride);
            } else {
                let stray = Frame::Stray { from: meta.addr, local: meta.dst_ip };
                run.chunks(stride).for_each(|packet| _ = self.shared.send_to_agent(stray, packet));
            }
        }
    }

    /// Decrypts packets of one session. Returns their sender, and the packets to deliver.
    fn open<'r, 'p>(
        &mut self,
        routes: &'r Routes,
        id: Session,
        packets: impl Iterator<Item = &'p mut [u8]>,
    ) -> Option<(&'r Peer, Vec<&'p [u8]>)> {
        let peer = routes.sender_of(id)?;
        let mut link = peer.link();
        let session = link.sessions.iter_mut().find(|one| one.opener.session() == id)?;
        let mut packets: Vec<_> =
            packets.filter_map(|packet| session.opener.open(packet)).flat_map(unpack).collect();
        if packets.is_empty() {
            return None;
        }
        session.is_confirmed = true;
        session.accepts_bundles |= packets.contains(&ACCEPTS_BUNDLES);
        if let Some(hop) = peer.config.hop.filter(|_| packets.contains(&PING)) {
            self.socket.send(
                &mut session.sealer,
                (hop, PONG.len()),
                &[&[PONG], &[ACCEPTS_BUNDLES]],
            );
        }
        link.n_unanswered = 0;
        packets.retain(|packet| packet.len() > PING.len());
        Some((peer, packets))
    }

    /// Passes the packets that a host may send to the kernel.
    fn deliver(&mut self, routes: &Routes, peer: &Peer, packets: &[&[u8]]) {
        let (theirs, ours) = (peer.config.subnet, routes.subnet);
        let admitted = packets.iter().filter_map(|&packet| {
            if admits(theirs, ours, packet) {
                return Some(Cow::Borrowed(packet));
            }
            match classify_external(routes.pool, (theirs, ours), packet)? {
                // The kernel drops the packet unless it is a reply to a connection through this host.
                ExternalPacket::Reply => Some(Cow::Borrowed(packet)),
                ExternalPacket::Request => {
                    let tracked =
                        self.shared.clients().track(theirs, Bytes::copy_from_slice(packet));
                    Some(Cow::Owned(tracked?.into()))
                }
            }
        });
        let admitted: Vec<_> = admitted.collect();
        self.writer.write(self.queue, &admitted);
        let counts = &mut peer.link().counts;
        counts.received += admitted.len() as u64;
        counts.received_bytes += admitted.iter().map(|packet| packet.len() as u64).sum::<u64>();
        counts.foreign += (packets.len() - admitted.len()) as u64;
    }

    fn forward_outbound(&mut self, routes: &Routes, packets: &[&[u8]]) {
        let destination = |packet: &[u8]| packet_addresses(packet).map(|(_, to)| to);
        let peer_of = |to| routes.peers.find(routing_address(to)?);
        // Packets for one host share a system call if they are adjacent. The sort keeps the order of each flow.
        let mut packets = packets.to_vec();
        packets.sort_by_key(|packet| destination(packet));
        let same_hop = |a: &&[u8], b: &&[u8]| {
            let [a, b] = [a, b].map(|packet| destination(packet));
            let peers = || a.and_then(peer_of).zip(b.and_then(peer_of));
            a == b || peers().is_some_and(|(a, b)| std::ptr::eq(a, b))
        };
        for packets in packets.chunk_by(same_hop) {
            let Some(to) = destination(packets[0]) else { continue };
            match peer_of(to) {
                Some(peer) => self.send(peer, packets),
                None => self.reply(routes, to, packets),
            }
        }
    }

    /// Sends a container's replies to a client back through the hosts that the client connected to.
    fn reply(&mut self, routes: &Routes, client: IpAddr, packets: &[&[u8]]) {
        if !is_client(routes.pool, client) {
            return;
        }
        let mut clients = self.shared.clients();
        let routed: Vec<_> =
            packets.iter().map(|packet| (clients.origin(packet), *packet)).collect();
        drop(clients);
        for same in routed.chunk_by(|a, b| a.0 == b.0) {
            let (Some(origin), _) = same[0] else {
                same.iter().for_each(|(_, reply)| self.broadcast(routes, reply));
                continue;
            };
            let Some(peer) = routes.peers.get(origin.host) else { continue };
            let restored: Vec<Bytes> =
                same.iter().map(|(_, reply)| origin.restore(reply)).collect();
            self.send(peer, &restored.iter().map(Bytes::as_ref).collect::<Vec<_>>());
        }
    }

    /// Sends a reply to all hosts, because its connection is older than this process. The client's response reveals
    /// the host.
    fn broadcast(&mut self, routes: &Routes, reply: &[u8]) {
        if self.shared.clients().may_broadcast(Instant::now()) {
            for peer in routes.peers.iter().filter(|peer| peer.config.preserves_client_ip) {
                self.send(peer, &[reply]);
            }
        }
    }

    fn send(&mut self, peer: &Peer, packets: &[&[u8]]) {
        let (now, config, mut link) = (Instant::now(), &peer.config, peer.link());
        let mut sent = Sent::default();
        let tunnel = config.hop.filter(|_| !config.is_legacy).zip(link.current(now));
        let bundle_max = tunnel.as_ref().map(|(_, session)| session.bundle_max(config.packet_max));
        let bundles = pack(packets, bundle_max.unwrap_or_default());
        if config.is_legacy {
            for packet in packets {
                if self.shared.send_to_agent(Frame::Plain(config.subnet), packet) {
                    (sent.packets, sent.bytes) = (sent.packets + 1, sent.bytes + packet.len());
                }
            }
            sent.full = packets.len() - sent.packets;
        } else if let Some((hop, session)) = tunnel {
            let path = (hop, config.packet_max.unwrap_or(usize::MAX));
            sent = self.socket.send(&mut session.sealer, path, &bundles);
        } else {
            sent.closed = packets.len();
        }
        if let Some(notice) = link.record_sent(now, config.subnet, &bundles) {
            self.shared.send_to_agent(notice, &[]);
            self.ping(peer, &mut link);
        }
        let counts = &mut link.counts;
        counts.sent += sent.packets as u64;
        counts.sent_bytes += sent.bytes as u64;
        counts.full += sent.full as u64;
        counts.too_large += sent.too_large as u64;
        counts.no_tunnel += sent.closed as u64;
    }

    /// Asks a host to confirm new sessions.
    pub(super) fn ping(&mut self, peer: &Peer, link: &mut Link) {
        let Some(hop) = peer.config.hop else { return };
        for session in link.sessions.iter_mut().filter(|session| !session.is_confirmed) {
            self.socket.send(
                &mut session.sealer,
                (hop, PING.len()),
                &[&[PING], &[ACCEPTS_BUNDLES]],
            );
        }
    }
}
