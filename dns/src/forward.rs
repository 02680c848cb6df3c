//! Forwards queries for other names to the host's own resolvers, with a cache.
//!
//! Upstreams are tried in the given order, as resolv.conf(5) specifies: they may know different names, so with parallel
//! queries a wrong negative answer could win. Never queries this server itself, and does not validate DNSSEC
//! signatures.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use hickory_proto::op::{Query, ResponseCode};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{
    ConnectionConfig, NameServerConfig, ResolveHosts, ResolverConfig, ServerOrderingStrategy,
};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::net::{DnsError, NetError, NoRecords};

pub use crate::deprecated::*;
use crate::wire::Reply;

/// The host's resolver configuration.
const RESOLV_CONF: &str = "/etc/resolv.conf";

const DNS_PORT: u16 = 53;

/// Cache size per upstream in answers.
const CACHE_ANSWERS_MAX: u64 = 4096;

/// Maximum time for which an external answer is cached, regardless of its TTL: an hour, so that errors elsewhere do not
/// persist.
const CACHE_TTL_MAX: Duration = Duration::from_secs(3600);

/// Cache time of a negative answer without a TTL.
const NEGATIVE_TTL_MAX: Duration = Duration::from_secs(300);

/// Addresses that no external name should have ([`ForwardOptions::refuse_private`]).
const PRIVATE_NETWORKS: [&str; 10] = [
    "0.0.0.0/8",
    "10.0.0.0/8",
    "100.64.0.0/10",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "172.16.0.0/12",
    "192.168.0.0/16",
    "::1/128",
    "fc00::/7",
    "fe80::/10",
];

/// Timeouts and filters for forwarding.
#[derive(Clone, Debug)]
pub struct ForwardOptions {
    /// Timeout per upstream. 2 s: glibc's client gives up after 5 s.
    pub try_for: Duration,
    /// Total timeout. 4 s.
    pub total: Duration,
    /// Time for which an upstream that did not respond is tried last. 10 s.
    pub avoid_for: Duration,
    /// Removes private and loopback addresses from answers, so that an external name cannot direct a browser to an
    /// internal machine (DNS rebinding). Off, because companies do publish private addresses.
    pub refuse_private: bool,
}

impl Default for ForwardOptions {
    fn default() -> Self {
        Self {
            try_for: Duration::from_secs(2),
            total: Duration::from_secs(4),
            avoid_for: Duration::from_secs(10),
            refuse_private: false,
        }
    }
}

/// Why queries cannot be forwarded.
#[derive(Debug, thiserror::Error)]
pub enum ForwardError {
    /// The host's resolver configuration cannot be read.
    #[error("failed to read `{}`", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The error of the system.
        #[source]
        source: std::io::Error,
    },
    /// The resolver for this upstream cannot be created.
    #[error("failed to set up a resolver for {upstream}")]
    Setup {
        /// The upstream.
        upstream: SocketAddr,
        /// The error of the resolver library.
        #[source]
        source: NetError,
    },
}

/// Content of a resolv.conf(5) file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResolvConf {
    /// The name servers, in the order of the file, on port 53.
    pub servers: Vec<SocketAddr>,
    /// Values of `nameserver` lines that are not supported, such as `fe80::1%eth0`.
    pub skipped: Vec<String>,
    /// The search domains. The last `search` line applies.
    pub search: Vec<String>,
    /// The options of all lines.
    pub options: Vec<String>,
}

impl ResolvConf {
    /// Parses the text of the file. Ignores unknown lines, like every resolver.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let mut conf = Self::default();
        for line in text.lines() {
            let line = line.split(['#', ';']).next().unwrap_or(line);
            let mut words = line.split_whitespace();
            match words.next() {
                Some("nameserver") => {
                    let value = words.next().unwrap_or("");
                    match value.parse::<IpAddr>() {
                        Ok(address) => conf.servers.push(SocketAddr::new(address, DNS_PORT)),
                        Err(_) => conf.skipped.push(value.to_owned()),
                    }
                }
                Some("search" | "domain") => conf.search = words.map(str::to_owned).collect(),
                Some("options") => conf.options.extend(words.map(str::to_owned)),
                _ => {}
            }
        }
        conf
    }

    /// Reads `/etc/resolv.conf` of this host.
    ///
    /// # Errors
    /// [`ForwardError::Read`] if the file cannot be read.
    pub fn of_host() -> Result<Self, ForwardError> {
        let path = Path::new(RESOLV_CONF);
        let text = std::fs::read_to_string(path)
            .map_err(|source| ForwardError::Read { path: path.to_owned(), source })?;
        Ok(Self::parse(&text))
    }
}

/// Removes upstreams that are this server itself, which would cause an endless loop. Returns the remaining and the
/// removed ones.
pub(crate) fn without_loops(
    upstreams: &[SocketAddr],
    listen: &[SocketAddr],
) -> (Vec<SocketAddr>, Vec<SocketAddr>) {
    upstreams.iter().partition(|upstream| {
        let upstream = SocketAddr::new(upstream.ip().to_canonical(), upstream.port());
        !listen.iter().any(|ours| is_same(upstream, *ours))
    })
}

fn is_same(upstream: SocketAddr, ours: SocketAddr) -> bool {
    let (theirs, own) = (upstream.ip(), ours.ip().to_canonical());
    if upstream.port() != ours.port() {
        return false;
    }
    // A server on the unspecified address receives queries for every address of the machine. Only local addresses can
    // be bound. As an upstream, `0.0.0.0` also means the machine itself.
    let hears_all = own.is_unspecified();
    theirs == own
        || (hears_all && UdpSocket::bind((theirs, 0)).is_ok())
        || (theirs.is_unspecified() && (hears_all || own.is_loopback()))
}

/// Queries upstream resolvers in order.
#[derive(Debug)]
pub struct Forwarder {
    upstreams: Vec<Upstream>,
    options: ForwardOptions,
}

#[derive(Debug)]
struct Upstream {
    address: SocketAddr,
    resolver: TokioResolver,
    /// Time until which other upstreams are tried first. The lock is only held for a single access.
    avoid_until: Mutex<Option<Instant>>,
}

impl Forwarder {
    /// Creates a forwarder for `upstreams`, in this order. Sends nothing yet.
    ///
    /// # Errors
    /// [`ForwardError::Setup`] if a resolver cannot be created.
    pub fn new(upstreams: &[SocketAddr], options: ForwardOptions) -> Result<Self, ForwardError> {
        let mut ready = Vec::with_capacity(upstreams.len());
        for address in upstreams {
            let resolver = resolver(*address, &options)
                .map_err(|source| ForwardError::Setup { upstream: *address, source })?;
            ready.push(Upstream { address: *address, resolver, avoid_until: Mutex::new(None) });
        }
        Ok(Self { upstreams: ready, options })
    }

    /// Returns the answer of the first upstream that responds, or SERVFAIL after the timeout.
    pub(crate) async fn resolve(&self, query: &Query) -> Reply {
        let mut name = query.name.clone();
        name.set_fqdn(true);
        let deadline = Instant::now() + self.options.total;
        for upstream in self.order(Instant::now()) {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            let lookup = upstream.resolver.lookup(name.clone(), query.query_type);
            let answer = tokio::time::timeout(left.min(self.options.try_for), lookup).await;
            match answer {
                Ok(Ok(lookup)) => {
                    return Reply::Forwarded {
                        code: ResponseCode::NoError,
                        answers: lookup.answers().to_vec(),
                        authorities: Vec::new(),
                    };
                }
                Ok(Err(NetError::Dns(DnsError::NoRecordsFound(none)))) => {
                    return negative_reply(none);
                }
                // It responded with an error: like glibc, try the next one.
                Ok(Err(NetError::Dns(error))) => {
                    tracing::debug!(upstream = %upstream.address, %name, %error, "not resolved");
                }
                Ok(Err(error)) => self.mark_failed(upstream, &error.to_string()),
                Err(_elapsed) => self.mark_failed(upstream, "no response in time"),
            }
        }
        Reply::Code(ResponseCode::ServFail)
    }

    /// Returns the upstreams in the given order, but those that failed recently last.
    fn order(&self, now: Instant) -> Vec<&Upstream> {
        let (good, bad): (Vec<_>, Vec<_>) =
            self.upstreams.iter().partition(|upstream| upstream.is_healthy(now));
        good.into_iter().chain(bad).collect()
    }

    fn mark_failed(&self, upstream: &Upstream, why: &str) {
        let now = Instant::now();
        if upstream.is_healthy(now) {
            tracing::warn!(upstream = %upstream.address, why, "resolver does not respond");
        }
        let until = now + self.options.avoid_for;
        *upstream.avoid_until.lock().unwrap_or_else(PoisonError::into_inner) = Some(until);
    }
}

impl Upstream {
    fn is_healthy(&self, now: Instant) -> bool {
        let until = *self.avoid_until.lock().unwrap_or_else(PoisonError::into_inner);
        until.is_none_or(|until| until <= now)
    }
}

fn negative_reply(none: NoRecords) -> Reply {
    let soa = none.soa.map(|soa| {
        let mut record = soa.into_record_of_rdata();
        // Remaining TTL of the negative answer.
        record.ttl = none.negative_ttl.unwrap_or(record.ttl).min(record.ttl);
        record
    });
    Reply::Forwarded {
        code: none.response_code,
        answers: Vec::new(),
        authorities: soa.into_iter().collect(),
    }
}

fn resolver(upstream: SocketAddr, options: &ForwardOptions) -> Result<TokioResolver, NetError> {
    let connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()].map(|mut connection| {
        connection.port = upstream.port();
        connection
    });
    let ip = match upstream.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    let server = NameServerConfig::new(ip, true, connections.into());
    let config = ResolverConfig::from_name_servers(vec![server]);
    let mut builder = TokioResolver::builder_with_config(config, TokioRuntimeProvider::default());
    let settings = builder.options_mut();
    settings.timeout = options.try_for;
    // The UDP exchange repeats lost packets within the timeout. The next attempt uses the next upstream.
    settings.attempts = 0;
    settings.cache_size = CACHE_ANSWERS_MAX;
    settings.positive_max_ttl = Some(CACHE_TTL_MAX);
    settings.negative_max_ttl = Some(NEGATIVE_TTL_MAX);
    // The host's hosts file is meant for the host itself, not for clients.
    settings.use_hosts_file = ResolveHosts::Never;
    settings.server_ordering_strategy = ServerOrderingStrategy::UserProvidedOrder;
    // With the default of 32, one busy client would make the queries of others fail.
    settings.max_active_requests = 1024;
    if options.refuse_private {
        settings.deny_answers = PRIVATE_NETWORKS
            .iter()
            .map(|network| network.parse().expect("the constant networks are valid"))
            .collect();
    }
    builder.build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_parse(text: &str, addresses: &[&str], skipped: &[&str]) {
        let found = ResolvConf::parse(text);
        let written: Vec<String> = found.servers.iter().map(ToString::to_string).collect();
        assert_eq!(written, addresses);
        assert_eq!(found.skipped, skipped);
    }

    #[track_caller]
    fn check_loops(listen: &str, upstream: &str, dropped: bool) {
        let upstream = upstream.parse().unwrap();
        let (kept, out) = without_loops(&[upstream], &[listen.parse().unwrap()]);
        assert_eq!((kept.is_empty(), out.len() == 1), (dropped, dropped), "{upstream} at {listen}");
    }

    #[test]
    fn resolv_conf_keeps_nameserver_order() {
        check_parse("", &[], &[]);
        check_parse(
            "# made by hand\nsearch a.example\n nameserver 192.0.2.1 # first\nnameserver\tfd00::1\n",
            &["192.0.2.1:53", "[fd00::1]:53"],
            &[],
        );
        check_parse(
            "#nameserver 192.0.2.1\n;nameserver 192.0.2.2\nnameservers 192.0.2.3",
            &[],
            &[],
        );
    }

    #[test]
    fn resolv_conf_reports_unusable_lines() {
        check_parse(
            "nameserver fe80::1%eth0\nnameserver\nnameserver 192.0.2.1",
            &["192.0.2.1:53"],
            &["fe80::1%eth0", ""],
        );
    }

    #[test]
    fn resolv_conf_parses_search_domains_and_options() {
        let conf = ResolvConf::parse(
            "domain old.example\nsearch a.example b.example # two\noptions edns0\noptions ndots:2 rotate\n",
        );
        assert_eq!(conf.search, ["a.example", "b.example"]);
        assert_eq!(conf.options, ["edns0", "ndots:2", "rotate"]);
    }

    #[test]
    fn upstream_pointing_at_this_server_is_dropped() {
        check_loops("10.208.0.1:53", "10.208.0.1:53", true);
        check_loops("10.208.0.1:53", "10.208.0.1:5353", false);
        check_loops("10.208.0.1:53", "127.0.0.53:53", false);
        check_loops("10.208.0.1:53", "[::ffff:10.208.0.1]:53", true);
        check_loops("0.0.0.0:53", "127.0.0.53:53", true);
        check_loops("0.0.0.0:53", "192.0.2.1:53", false);
        check_loops("127.0.0.1:53", "0.0.0.0:53", true);
    }
}
