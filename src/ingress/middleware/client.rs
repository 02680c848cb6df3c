//! Determines the address and scheme of the visitor behind a connection, and tells them to replicas.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use hyper::header::{HOST, HeaderMap, HeaderName, HeaderValue};
use ipnet::IpNet;
use muster_model::addresses::resolver_address;
use muster_model::ipv6_range;

use super::headers::{FORWARDED, X_FORWARDED_FOR};
use crate::control::ClusterHost;

const X_FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
pub(super) const X_FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const X_FORWARDED_PORT: HeaderName = HeaderName::from_static("x-forwarded-port");
const X_REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");
/// Stands for a visitor whose address a proxy has garbled or hidden. The proxy's own address might open a site.
const UNKNOWN: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// The other end of a connection: a visitor, or a proxy.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    /// The visitor in the client's PROXY header. All HTTP headers on such a connection are the visitor's own.
    named: Option<IpAddr>,
    is_secure: bool,
    text: HeaderValue,
    /// The start of the client's element in `Forwarded` (RFC 7239).
    forwarded: String,
    hosts: Arc<[ClusterHost]>,
}

/// Who has sent a request, according to the proxies that a site trusts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Visitor {
    pub(crate) address: IpAddr,
    /// Whether the visitor uses HTTPS.
    pub(crate) is_secure: bool,
    /// `X-Forwarded-For` for replicas. `None` unless the client's HTTP headers are trusted.
    chain: Option<HeaderValue>,
}

impl Client {
    pub(crate) fn new(address: IpAddr, is_secure: bool, hosts: Arc<[ClusterHost]>) -> Self {
        let address = address.to_canonical();
        let (text, forwarded) = (text(address), forwarded(address, is_secure));
        Self { address, named: None, is_secure, text, forwarded, hosts }
    }

    /// Adds the visitor that the client's PROXY header names, if there is such a header.
    pub(crate) fn on_behalf_of(self, visitor: Option<IpAddr>) -> Self {
        Self { named: visitor.map(claimed), ..self }
    }

    /// Returns true if the client has sent a PROXY header, but is none of these proxies. Serving it under its own
    /// address would let its visitors count as the LAN.
    pub(crate) fn is_untrusted_proxy<'n>(
        &self,
        trusted: impl IntoIterator<Item = &'n IpNet>,
    ) -> bool {
        self.named.is_some() && !self.has_address_in(trusted)
    }

    /// Returns true if the connection uses TLS.
    pub(crate) fn is_secure(&self) -> bool {
        self.is_secure
    }

    /// Returns true if the client's HTTP headers come from one of these proxies.
    pub(crate) fn is_in<'n>(&self, trusted: impl IntoIterator<Item = &'n IpNet>) -> bool {
        self.named.is_none() && self.has_address_in(trusted)
    }

    /// Other hosts see a container with the address of its host, so trusting either trusts both. Restricted containers
    /// have neither address.
    fn has_address_in<'n>(&self, trusted: impl IntoIterator<Item = &'n IpNet>) -> bool {
        let mut host = None;
        trusted.into_iter().any(|net| {
            net.contains(&self.address)
                || host.get_or_insert_with(|| self.host_of(self.address)).is_some_and(|host| {
                    net.contains(&IpNet::V4(host.subnet))
                        || host.addresses.iter().any(|address| net.contains(address))
                })
        })
    }

    /// Returns the host that has an address, or whose container has it.
    fn host_of(&self, address: IpAddr) -> Option<&ClusterHost> {
        self.hosts.iter().find(|host| {
            host.addresses.contains(&address)
                || match address {
                    IpAddr::V4(address) => host.subnet.contains(&address),
                    IpAddr::V6(address) => ipv6_range(host.subnet).contains(&address),
                }
        })
    }

    /// Returns the visitor's address: what a trusted proxy says, or else the client's own.
    pub(crate) fn origin<'n>(
        &self,
        headers: &HeaderMap,
        trusted: impl IntoIterator<Item = &'n IpNet> + Copy,
    ) -> IpAddr {
        if !self.has_address_in(trusted) {
            return self.address;
        }
        if let Some(visitor) = self.named {
            return visitor;
        }
        // The visitor controls everything before the element that the first proxy has added.
        let hops = claims(headers).into_iter().find(|hops| !hops.is_empty()).unwrap_or_default();
        let last = hops.iter().rev().find(|hop| !is_edge(**hop, trusted));
        last.or(hops.first()).copied().unwrap_or(self.address)
    }

    /// Returns the visitor as these proxies describe it.
    pub(crate) fn visitor<'n>(
        &self,
        headers: &HeaderMap,
        trusted: impl IntoIterator<Item = &'n IpNet> + Copy,
    ) -> Visitor {
        let address = self.origin(headers, trusted);
        if !self.is_in(trusted) {
            return Visitor { address, is_secure: self.is_secure, chain: None };
        }
        // Apps that walk the chain trust the pool, but not the addresses of hosts.
        let host = self.hosts.iter().find(|host| host.addresses.contains(&self.address));
        let own = text(host.map_or(self.address, |host| resolver_address(host.subnet).into()));
        let chain = match headers.get(X_FORWARDED_FOR) {
            Some(before) => append(before, &own),
            None if address != self.address => append(&text(address), &own),
            None => self.text.clone(),
        };
        let is_secure = claims_https(headers).unwrap_or(self.is_secure);
        Visitor { address, is_secure, chain: Some(chain) }
    }

    /// Returns the public addresses that a request claims to come from, if `origin` is a private address. Then `origin`
    /// is a tunnel or proxy. Claims cannot be verified, so they may only deny access.
    pub(crate) fn hidden_visitors<'n>(
        &self,
        headers: &HeaderMap,
        origin: IpAddr,
        trusted: impl IntoIterator<Item = &'n IpNet> + Copy,
    ) -> Vec<IpAddr> {
        let is_outside = |address| is_public(address) && self.host_of(address).is_none();
        let mut all = claims(headers).concat();
        all.retain(|address| is_outside(*address) && !is_edge(*address, trusted));
        if !all.is_empty() && is_outside(origin) { Vec::new() } else { all }
    }

    /// Tells the replica where the request comes from. What untrusted clients claim is removed.
    pub(crate) fn set_forwarded(&self, headers: &mut HeaderMap, visitor: &Visitor) {
        headers.remove(FORWARDED);
        // Grow once for the headers below. This only fails for a map that is far larger than any request.
        let _ = headers.try_reserve(6);
        let [proto, port] = if visitor.is_secure { ["https", "443"] } else { ["http", "80"] }
            .map(HeaderValue::from_static);
        let proxied;
        let start = if let Some(chain) = &visitor.chain {
            headers.insert(X_FORWARDED_FOR, chain.clone());
            headers.entry(X_FORWARDED_PROTO).or_insert(proto);
            headers.entry(X_FORWARDED_PORT).or_insert(port);
            // Tunnels pass on the visitor's own `X-Real-IP` and `Forwarded`.
            headers.insert(X_REAL_IP, text(visitor.address));
            proxied = forwarded(visitor.address, visitor.is_secure);
            &proxied
        } else {
            let (address, start) = if visitor.address == self.address {
                (self.text.clone(), &self.forwarded)
            } else {
                proxied = forwarded(visitor.address, visitor.is_secure);
                (text(visitor.address), &proxied)
            };
            headers.insert(X_FORWARDED_FOR, address.clone());
            headers.insert(X_FORWARDED_PROTO, proto);
            headers.insert(X_FORWARDED_PORT, port);
            headers.insert(X_REAL_IP, address);
            headers.remove(X_FORWARDED_HOST);
            start
        };
        if let Some(host) = headers.get(HOST).cloned() {
            headers.entry(X_FORWARDED_HOST).or_insert(host);
        }
        let host = headers.get(HOST).and_then(|host| host.to_str().ok());
        let element = match host.filter(|host| !host.contains(['"', '\\'])) {
            Some(host) => [start, ";host=\"", host, "\""].concat(),
            None => start.clone(),
        };
        if let Ok(element) = HeaderValue::try_from(element) {
            headers.insert(FORWARDED, element);
        }
    }
}

/// Returns whether a proxy says that its client uses HTTPS; `None` if it names no scheme.
pub(crate) fn claims_https(headers: &HeaderMap) -> Option<bool> {
    let scheme = elements(headers, &X_FORWARDED_PROTO).next();
    let scheme =
        scheme.or_else(|| parameter(elements(headers, &FORWARDED).next_back()?, "proto"))?;
    Some(scheme.eq_ignore_ascii_case("https") || scheme.eq_ignore_ascii_case("wss"))
}

/// Returns the addresses in each header that names clients, the most common header first.
fn claims(headers: &HeaderMap) -> [Vec<IpAddr>; 3] {
    let forwarded = elements(headers, &FORWARDED).filter_map(|element| parameter(element, "for"));
    [
        elements(headers, &X_FORWARDED_FOR).map(parse_address).collect(),
        elements(headers, &X_REAL_IP).map(parse_address).collect(),
        forwarded.map(parse_address).collect(),
    ]
}

/// Returns the elements of a comma-separated header. Elements that are not text are empty.
fn elements<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'h str> + use<'h> {
    let all = headers.get_all(name).iter().flat_map(|line| line.as_bytes().split(|it| *it == b','));
    all.map(|element| str::from_utf8(element).unwrap_or_default().trim())
}

fn parameter<'e>(element: &'e str, name: &str) -> Option<&'e str> {
    let mut pairs = element.split(';').filter_map(|pair| pair.split_once('='));
    let (_, value) = pairs.find(|(key, _)| key.trim().eq_ignore_ascii_case(name))?;
    Some(value.trim_matches([' ', '"']))
}

/// Parses an address. Azure's gateways and IIS add the port.
fn parse_address(text: &str) -> IpAddr {
    let plain = text.trim_matches(['[', ']']).parse().ok();
    let address = plain.or_else(|| Some(text.parse::<SocketAddr>().ok()?.ip()));
    address.map_or(UNKNOWN, claimed)
}

/// Returns the address that a proxy's claim counts as. Closed sites admit only the broadcast address.
fn claimed(address: IpAddr) -> IpAddr {
    Some(address.to_canonical()).filter(|it| *it != Ipv4Addr::BROADCAST).unwrap_or(UNKNOWN)
}

/// Returns true for a trusted proxy further out, such as a CDN. Private networks and `0.0.0.0/0` also contain clients,
/// which must not choose their address by passing through a proxy.
fn is_edge<'n>(address: IpAddr, trusted: impl IntoIterator<Item = &'n IpNet>) -> bool {
    is_public(address)
        && trusted.into_iter().any(|net| net.prefix_len() > 0 && net.contains(&address))
}

/// Returns false for private addresses, including those of restricted containers (`192.0.0.8` and `100::1`).
fn is_public(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => !matches!(
            address.octets(),
            [0 | 10 | 127, ..]
                | [100, 64..=127, ..]
                | [169, 254, ..]
                | [172, 16..=31, ..]
                | [192, 168, ..]
                | [192, 0, 0, _]
        ),
        IpAddr::V6(address) => matches!(address.segments()[0], 0x64 | 0x2000..=0x3fff),
    }
}

fn text(address: IpAddr) -> HeaderValue {
    HeaderValue::try_from(address.to_string()).expect("it is an address")
}

fn forwarded(address: IpAddr, is_secure: bool) -> String {
    let proto = if is_secure { "https" } else { "http" };
    match address {
        IpAddr::V4(address) => format!("for={address};proto={proto}"),
        IpAddr::V6(address) => format!("for=\"[{address}]\";proto={proto}"),
    }
}

/// Appends an element to a comma-separated header, which need not be ASCII.
fn append(list: &HeaderValue, element: &HeaderValue) -> HeaderValue {
    let joined = [list.as_bytes(), b", ", element.as_bytes()].concat();
    HeaderValue::try_from(joined).expect("both parts are valid")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::middleware::headers::join_repeated;

    const POOL: &str = "10.208.0.0/12";

    /// Returns the headers that a replica gets in a cluster of two hosts.
    fn passed_on(peer: &str, trust: &str, lines: &[u8]) -> HeaderMap {
        let hosts = [("10.208.0.0/20", "192.168.1.1"), ("10.208.16.0/20", "192.168.1.2")];
        let hosts = hosts.map(|(subnet, address)| ClusterHost {
            subnet: subnet.parse().unwrap(),
            addresses: [address.parse().unwrap()].into(),
        });
        let client = Client::new(peer.parse().unwrap(), false, hosts.into());
        let trusted: Vec<IpNet> = trust.split(' ').map(|net| net.parse().unwrap()).collect();
        let mut headers = HeaderMap::new();
        for line in lines.split(|byte| *byte == b'\n') {
            let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':').unwrap());
            let value = HeaderValue::from_bytes(&value[2..]).unwrap();
            headers.append(HeaderName::from_bytes(name).unwrap(), value);
        }
        join_repeated(&mut headers);
        let visitor = client.visitor(&headers, &trusted);
        client.set_forwarded(&mut headers, &visitor);
        headers
    }

    #[test]
    fn host_and_its_containers_share_their_trust() {
        let container = ipv6_range("10.208.0.64/26".parse().unwrap()).addr().to_string();
        for (peer, trust, is_trusted) in [
            ("10.208.0.66", POOL, true),
            ("192.168.1.1", POOL, true),
            (&container, POOL, true),
            ("10.208.0.66", "192.168.1.1/32", true),
            ("10.208.16.66", "192.168.1.1/32", false),
            ("192.168.1.2", "10.208.0.0/20", false),
            ("192.168.1.1", "10.208.0.64/26", false),
            ("192.168.1.3", POOL, false),
            ("192.0.0.8", "10.208.0.0/12 192.168.1.0/24", false),
            ("100::1", "10.208.0.0/12 fc00::/7", false),
        ] {
            let headers = passed_on(peer, trust, b"x-forwarded-for: 203.0.113.9");
            let expected = if is_trusted { "203.0.113.9" } else { peer };
            assert_eq!(headers[X_REAL_IP], expected, "{peer} in {trust}");
        }
    }

    #[test]
    fn visitor_cannot_choose_its_address() {
        let cdn = "10.208.0.0/12 198.51.100.0/24";
        for (trust, lines, expected) in [
            (POOL, &b"x-forwarded-for: 10.0.0.9\nx-forwarded-for: 192.0.2.7"[..], "192.0.2.7"),
            (POOL, b"x-forwarded-for: \xff, 192.0.2.7", "192.0.2.7"),
            (POOL, b"x-forwarded-for: 192.0.2.7\nx-real-ip: 10.0.0.9", "192.0.2.7"),
            (POOL, b"x-forwarded-for: 192.0.2.7:50123", "192.0.2.7"),
            (POOL, b"x-forwarded-for: ::ffff:192.0.2.7", "192.0.2.7"),
            (POOL, b"x-real-ip: 192.0.2.7", "192.0.2.7"),
            (POOL, b"forwarded: for=10.0.0.9, by=x;For=\"[2001:db8::7]:80\"", "2001:db8::7"),
            (POOL, b"x-forwarded-for: 10.0.0.9, unknown", "0.0.0.0"),
            (POOL, b"x-forwarded-for: 255.255.255.255", "0.0.0.0"),
            (POOL, b"x-forwarded-for: 192.0.2.7, 10.208.0.70", "10.208.0.70"),
            (cdn, b"x-forwarded-for: 10.0.0.9, 192.0.2.7, 198.51.100.1", "192.0.2.7"),
            ("0.0.0.0/0", b"x-forwarded-for: 10.0.0.9, 192.0.2.7", "192.0.2.7"),
            (POOL, b"accept: */*", "10.208.0.66"),
        ] {
            let headers = passed_on("10.208.0.66", trust, lines);
            assert_eq!(headers[X_REAL_IP], expected, "{}", String::from_utf8_lossy(lines));
        }
    }

    #[test]
    fn all_headers_describe_the_same_visitor() {
        let lines = b"host: a\nx-forwarded-for: 192.0.2.7\nx-forwarded-proto: https\nforwarded: for=10.0.0.9";
        let names =
            [X_FORWARDED_FOR, X_FORWARDED_PROTO, X_FORWARDED_PORT, X_FORWARDED_HOST, FORWARDED];
        for (peer, expected) in [
            (
                "10.208.0.66",
                "192.0.2.7, 10.208.0.66|https|443|a|for=192.0.2.7;proto=https;host=\"a\"",
            ),
            (
                "192.168.1.2",
                "192.0.2.7, 10.208.16.1|https|443|a|for=192.0.2.7;proto=https;host=\"a\"",
            ),
            ("2001:db8::1", "2001:db8::1|http|80|a|for=\"[2001:db8::1]\";proto=http;host=\"a\""),
        ] {
            let headers = passed_on(peer, POOL, lines);
            assert_eq!(
                names.each_ref().map(|name| headers[name].to_str().unwrap()).join("|"),
                expected
            );
        }
    }
}
