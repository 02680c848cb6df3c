//! The names at one point in time: an immutable [`Zone`], created by a [`ZoneBuilder`].
//!
//! A zone maps a client's address to a view, and a view contains names with their records. Changing a name requires a
//! new zone. Performs no I/O.

mod name;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use hickory_proto::rr::rdata::{SRV, TXT};
use hickory_proto::rr::{LowerName, Name};

use self::name::parse_name;
use crate::network::Network;

/// TXT records consist of strings of at most 255 bytes (RFC 1035 section 3.3).
const TXT_STRING_MAX: usize = 255;

/// Maximum size of a TXT record. Including the length bytes of its strings, it must fit into 16-bit RDLENGTH.
const TXT_MAX: usize = 60_000;

/// Label of a view, chosen by the caller, for example a list of networks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ViewId(Arc<str>);

impl ViewId {
    /// Creates the id of a view. Equal labels identify the same view.
    #[must_use]
    pub fn new(label: &str) -> Self {
        Self(label.into())
    }
}

impl From<&str> for ViewId {
    fn from(label: &str) -> Self {
        Self::new(label)
    }
}

impl fmt::Display for ViewId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Location of a service (RFC 2782).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Srv {
    /// Lower values are tried first.
    pub priority: u16,
    /// Relative share of the load among equal priorities.
    pub weight: u16,
    /// The port to connect to.
    pub port: u16,
    /// The host name to connect to.
    pub target: String,
}

impl Srv {
    /// Returns `target` at `port`, with priority 0 and weight 0 (no preference).
    #[must_use]
    pub fn new(target: impl Into<String>, port: u16) -> Self {
        Self { priority: 0, weight: 0, port, target: target.into() }
    }
}

/// A record that a [`ZoneBuilder`] omitted. The rest of the zone is valid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Problem {
    /// The name of a record or suffix is not a valid DNS name.
    #[error("`{name}` is not a valid DNS name: {reason}")]
    Name {
        /// The name.
        name: String,
        /// What is wrong with the name.
        reason: &'static str,
    },
    /// A TXT record is too long for a message.
    #[error("the TXT record of `{name}` has {length} bytes, more than the maximum of {TXT_MAX}")]
    Text {
        /// The record's name.
        name: String,
        /// The length in bytes.
        length: usize,
    },
    /// A client was assigned to two views. It keeps the first.
    #[error("the client {asker} is already in view `{first}` and cannot be added to `{second}`")]
    Asker {
        /// The client's address.
        asker: IpAddr,
        /// The view that was assigned first, and stays in effect.
        first: ViewId,
        /// The view that was assigned later.
        second: ViewId,
    },
}

/// The records of a name in a view.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) a: Vec<Ipv4Addr>,
    pub(crate) aaaa: Vec<Ipv6Addr>,
    pub(crate) srv: Vec<SRV>,
    pub(crate) ptr: Vec<Name>,
    pub(crate) txt: Vec<TXT>,
}

/// The names visible to a group of clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    names: HashMap<LowerName, Entry>,
    /// Names that have no records but exist because of a name below them (RFC 8020).
    implied: HashSet<LowerName>,
}

impl View {
    pub(crate) fn entry(&self, name: &LowerName) -> Option<&Entry> {
        self.names.get(name)
    }

    /// Returns the single-label name to which `name` belongs: `web` for `2.web` and for `_http._tcp.web`. Other names
    /// below it may be external: a service may be called `app`, which is also a public top-level domain.
    pub(crate) fn apex(&self, name: &LowerName) -> Option<Name> {
        let is_part =
            |label: &[u8]| label.first() == Some(&b'_') || label.iter().all(u8::is_ascii_digit);
        let n_labels = usize::from(name.num_labels());
        let apex = LowerName::from(name.trim_to(1));
        let is_ours = n_labels > 1
            && name.iter().take(n_labels - 1).all(is_part)
            && self.names.contains_key(&apex);
        is_ours.then(|| apex.into())
    }

    pub(crate) fn implies(&self, name: &LowerName) -> bool {
        self.implied.contains(name)
    }
}

/// All names at one point in time. Created by [`ZoneBuilder::build`], and immutable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zone {
    ttl: u32,
    views: HashMap<ViewId, View>,
    askers: HashMap<IpAddr, ViewId>,
    /// Clients with their own resolvers for other names.
    upstreams: HashMap<IpAddr, Arc<[SocketAddr]>>,
    /// See [`ZoneBuilder::isolate`].
    isolated: Vec<Network>,
    exempt: HashSet<IpAddr>,
    default_view: Option<ViewId>,
    suffixes: HashSet<LowerName>,
    search: Option<LowerName>,
    reverse: Vec<Network>,
}

impl Zone {
    /// Returns the TTL of all records and negative answers, in seconds.
    #[must_use]
    pub fn ttl(&self) -> u32 {
        self.ttl
    }

    /// Returns the view of `asker`, by address or by default.
    #[must_use]
    pub fn view_of(&self, asker: IpAddr) -> Option<&ViewId> {
        self.askers.get(&asker.to_canonical()).or(self.default_view.as_ref())
    }

    /// Returns true if `asker` has a view by its own address, so it is known and not just allowed.
    #[must_use]
    pub fn knows(&self, asker: IpAddr) -> bool {
        self.askers.contains_key(&asker.to_canonical())
    }

    /// Returns true if the client may not resolve external names.
    pub(crate) fn is_isolated(&self, asker: IpAddr) -> bool {
        let asker = asker.to_canonical();
        self.isolated.iter().any(|network| network.contains(asker)) && !self.exempt.contains(&asker)
    }

    /// Returns the client's own resolvers.
    pub(crate) fn upstreams_of(&self, asker: IpAddr) -> Option<&Arc<[SocketAddr]>> {
        self.upstreams.get(&asker.to_canonical())
    }

    /// Returns every client's list of resolvers. A list that several clients share is repeated.
    pub(crate) fn upstreams(&self) -> impl Iterator<Item = &Arc<[SocketAddr]>> {
        self.upstreams.values()
    }

    /// Returns the number of names with records in all views.
    #[must_use]
    pub fn n_names(&self) -> usize {
        self.views.values().map(|view| view.names.len()).sum()
    }

    pub(crate) fn view(&self, asker: IpAddr) -> Option<&View> {
        self.view_of(asker).and_then(|id| self.views.get(id))
    }

    /// Returns the apex under which this zone is authoritative for `name`, or `None` for external names.
    pub(crate) fn apex(&self, name: &LowerName) -> Option<Name> {
        let n_labels = usize::from(name.num_labels());
        let mut parents = (1..=n_labels).rev().map(|n| LowerName::from(name.trim_to(n)));
        if let Some(suffix) = parents.find(|parent| self.suffixes.contains(parent)) {
            return Some(suffix.into());
        }
        match name.num_labels() {
            0 => None,
            // A single label can only be a service: there are no such external hosts, and forwarding would leak service
            // names.
            1 => Some(Name::root()),
            2.. => self.reverse_apex(name),
        }
    }

    /// Returns the name without the search domain, or `None` if `name` is not below it.
    pub(crate) fn strip_search_domain(&self, name: &LowerName) -> Option<LowerName> {
        let domain = self.search.as_ref().filter(|domain| domain.zone_of(name))?;
        let n_labels = usize::from(name.num_labels() - domain.num_labels());
        let name = Name::from_labels(name.iter().take(n_labels)).ok()?;
        (n_labels > 0).then(|| name.into())
    }

    fn reverse_apex(&self, name: &Name) -> Option<Name> {
        // Parsing fails for every name that is not under in-addr.arpa or ip6.arpa.
        let arpa = if self.reverse.is_empty() { None } else { name.parse_arpa_name().ok() }?;
        let ours = self
            .reverse
            .iter()
            .any(|network| network.contains(arpa.addr()) && arpa.prefix_len() >= network.prefix());
        ours.then(|| name.trim_to(2))
    }
}

/// Collects names and creates a [`Zone`] from them.
///
/// Errors are collected and returned by [`build`](Self::build), so that a single invalid alias does not affect other
/// names.
///
/// ```
/// use muster_dns::{Srv, ViewId, ZoneBuilder};
///
/// let shop = ViewId::new("shop");
/// let mut zone = ZoneBuilder::new(1);
/// zone.suffix("internal").suffix("shop");
/// zone.asker([10, 208, 0, 5].into(), &shop);
/// for name in ["redis", "redis.shop", "redis.shop.internal"] {
///     zone.address(&shop, name, [[10, 223, 0, 1].into()]);
/// }
/// zone.srv(&shop, "_redis._tcp.redis", Srv::new("redis", 6379));
/// let (zone, problems) = zone.build();
/// assert_eq!(problems, []);
/// assert_eq!(zone.n_names(), 4);
/// ```
#[derive(Clone, Debug)]
pub struct ZoneBuilder {
    zone: Zone,
    problems: Vec<Problem>,
}

impl ZoneBuilder {
    /// Creates a builder for a zone whose records have a TTL of `ttl` seconds.
    #[must_use]
    pub fn new(ttl: u32) -> Self {
        Self { zone: Zone { ttl, ..Zone::default() }, problems: Vec::new() }
    }

    /// Makes the zone authoritative for `suffix` (such as `internal`): names below it are never forwarded. A suffix
    /// that is a public top-level domain hides that domain from all clients.
    pub fn suffix(&mut self, suffix: &str) -> &mut Self {
        if let Some(suffix) = self.name(suffix) {
            self.zone.suffixes.insert(suffix.into());
        }
        self
    }

    /// Repeats all names of each client's view below `domain`, which has one of our suffixes. For clients that append a
    /// search domain to names.
    pub fn search(&mut self, domain: &str) -> &mut Self {
        self.zone.search = self.name(domain).map(LowerName::from);
        self.suffix(domain)
    }

    /// Makes the zone authoritative for reverse names (PTR) of addresses in `network`.
    pub fn reverse(&mut self, network: Network) -> &mut Self {
        self.zone.reverse.push(network);
        self
    }

    /// Declares a view, which is only necessary if it contains no names.
    pub fn view(&mut self, view: &ViewId) -> &mut Self {
        self.zone.views.entry(view.clone()).or_default();
        self
    }

    /// Assigns the client at `address` to `view`. Several clients may share a view.
    pub fn asker(&mut self, address: IpAddr, view: &ViewId) -> &mut Self {
        let address = address.to_canonical();
        let first = self.zone.askers.entry(address).or_insert_with(|| view.clone()).clone();
        if first != *view {
            let second = view.clone();
            self.problems.push(Problem::Asker { asker: address, first, second });
        }
        self.view(view)
    }

    /// Sets the resolvers for external names for the client at `address`, in this order, instead of the server's
    /// resolvers. An empty list has no effect.
    pub fn upstreams(&mut self, address: IpAddr, upstreams: &[SocketAddr]) -> &mut Self {
        if !upstreams.is_empty() {
            self.zone.upstreams.insert(address.to_canonical(), upstreams.into());
        }
        self
    }

    /// Stops forwarding for the clients in `network`. Queries for external names can carry data to whoever serves them.
    pub fn isolate(&mut self, network: Network) -> &mut Self {
        self.zone.isolated.push(network);
        self
    }

    /// Keeps forwarding for a client in an [isolated](Self::isolate) network.
    pub fn exempt(&mut self, address: IpAddr) -> &mut Self {
        self.zone.exempt.insert(address.to_canonical());
        self
    }

    /// Assigns clients without their own view to `view`. Without a default, queries for our names are refused instead
    /// of denied, as a client may be newer than the zone.
    pub fn default_view(&mut self, view: &ViewId) -> &mut Self {
        self.zone.default_view = Some(view.clone());
        self.view(view)
    }

    /// Adds addresses to `name`. With an empty list, the name exists without an address, such as a service without
    /// ready replicas.
    pub fn address(
        &mut self,
        view: &ViewId,
        name: &str,
        addresses: impl IntoIterator<Item = IpAddr>,
    ) -> &mut Self {
        let Some(entry) = self.entry(view, name) else { return self };
        for address in addresses {
            match address.to_canonical() {
                IpAddr::V4(address) => push_unique(&mut entry.a, address),
                IpAddr::V6(address) => push_unique(&mut entry.aaaa, address),
            }
        }
        self
    }

    /// Adds a service location, usually to a name such as `_http._tcp.web`.
    pub fn srv(&mut self, view: &ViewId, name: &str, srv: Srv) -> &mut Self {
        let Srv { priority, weight, port, target } = srv;
        let Some(target) = self.name(&target) else { return self };
        if let Some(entry) = self.entry(view, name) {
            push_unique(&mut entry.srv, SRV::new(priority, weight, port, target));
        }
        self
    }

    /// Adds a name for an address, for reverse lookups.
    pub fn ptr(&mut self, view: &ViewId, address: IpAddr, name: &str) -> &mut Self {
        let Some(name) = self.name(name) else { return self };
        let reverse = LowerName::from(Name::from(address.to_canonical()));
        push_unique(&mut self.view_mut(view).names.entry(reverse).or_default().ptr, name);
        self
    }

    /// Adds a TXT record. A text over 255 bytes is split into several strings.
    pub fn txt(&mut self, view: &ViewId, name: &str, text: &str) -> &mut Self {
        let strings: Vec<&[u8]> = match text {
            // `chunks` returns nothing for an empty text, but a TXT record needs one string.
            "" => vec![b""],
            text => text.as_bytes().chunks(TXT_STRING_MAX).collect(),
        };
        let Some(txt) = TXT::try_new(strings.into_iter()).ok().filter(|_| text.len() <= TXT_MAX)
        else {
            self.problems.push(Problem::Text { name: name.to_owned(), length: text.len() });
            return self;
        };
        if let Some(entry) = self.entry(view, name) {
            push_unique(&mut entry.txt, txt);
        }
        self
    }

    /// Returns the zone, and the problems of omitted records.
    #[must_use]
    pub fn build(mut self) -> (Zone, Vec<Problem>) {
        let mut implied = BTreeMap::new();
        for (id, view) in &self.zone.views {
            let (mut parents, mut visited) = (HashSet::new(), HashSet::new());
            for name in view.names.keys() {
                let mut parent = name.base_name();
                // Apex lookups are expensive, so visit each ancestor only once.
                while !parent.is_root() && visited.insert(parent.clone()) {
                    let ours = self.zone.apex(&parent).or_else(|| view.apex(&parent)).is_some();
                    if ours && !view.names.contains_key(&parent) {
                        parents.insert(parent.clone());
                    }
                    parent = parent.base_name();
                }
            }
            implied.insert(id.clone(), parents);
        }
        for (id, parents) in implied {
            self.zone.views.entry(id).or_default().implied = parents;
        }
        (self.zone, self.problems)
    }

    fn view_mut(&mut self, view: &ViewId) -> &mut View {
        self.zone.views.entry(view.clone()).or_default()
    }

    fn entry(&mut self, view: &ViewId, name: &str) -> Option<&mut Entry> {
        let name = self.name(name)?;
        Some(self.view_mut(view).names.entry(name.into()).or_default())
    }

    fn name(&mut self, text: &str) -> Option<Name> {
        match parse_name(text) {
            Ok(name) => Some(name),
            Err(reason) => {
                self.problems.push(Problem::Name { name: text.to_owned(), reason });
                None
            }
        }
    }
}

fn push_unique<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}
