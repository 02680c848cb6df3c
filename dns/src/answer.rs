//! Decides the answer to a query: zone, client and question in, [`Answer`] out.
//!
//! Pure: uses no clock, randomness or sockets. The caller provides the number that determines the order of addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use hickory_proto::op::Query;
use hickory_proto::rr::rdata::{A, AAAA, HINFO, PTR, SOA};
use hickory_proto::rr::{DNSClass, LowerName, Name, RData, Record, RecordType};

use crate::zone::{Entry, View, Zone};

/// Maximum number of records in an answer. From a larger set, each `rotation` selects different records. 1024 addresses
/// take 16 kB over TCP.
pub const ANSWER_RECORDS_MAX: usize = 1024;

/// Maximum number of additional address records for the targets of an SRV answer.
pub const ADDITIONAL_RECORDS_MAX: usize = 64;

/// Refresh interval for secondary servers, in seconds. Zone transfers are refused, but the SOA record requires these
/// fields (RFC 1035 section 3.3.13).
const SOA_REFRESH: i32 = 3600;

/// Answer to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The name has records of this type. Authoritative.
    Records {
        /// The records in the order in which to send them.
        answers: Vec<Record>,
        /// Addresses of SRV targets, which are omitted first if the response is too large.
        additionals: Vec<Record>,
    },
    /// Authoritative answer: the name exists, but has no records of this type.
    NoData {
        /// The SOA record for the authority section. Its minimum is the TTL of this negative answer (RFC 2308
        /// section 5).
        soa: Box<Record>,
    },
    /// The name does not exist for this client. Authoritative.
    NxDomain {
        /// See [`Answer::NoData`].
        soa: Box<Record>,
    },
    /// The name is outside our zone and has to be forwarded.
    Forward,
    /// The query is refused.
    Refused(Refusal),
}

/// Why a query is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// Zone transfers (AXFR, IXFR) would expose all views.
    #[error("zone transfers are refused")]
    Transfer,
    /// A query of type ANY for a name outside our zone (RFC 8482).
    #[error("questions of type ANY are not forwarded")]
    Any,
    /// Not a record type, such as OPT or TSIG (RFC 6895 section 3.1).
    #[error("this type cannot be queried")]
    MetaType,
    /// A class other than IN.
    #[error("only class IN is supported")]
    Class,
    /// The name is in our zone, but the client has no view. The query is refused instead of denied, because a client
    /// that is newer than the zone would cache a negative answer.
    #[error("the client has no view")]
    NoView,
    /// The name is external, and the client is in an isolated network.
    #[error("the client's network is isolated")]
    Isolated,
}

/// Answers the `question` of the client `asker` from `zone`. `rotation` determines the order of records: equal numbers
/// give equal answers, and consecutive numbers distribute evenly.
#[must_use]
pub fn answer(zone: &Zone, asker: IpAddr, question: &Query, rotation: u64) -> Answer {
    if question.query_class != DNSClass::IN {
        return Answer::Refused(Refusal::Class);
    }
    match question.query_type {
        RecordType::AXFR | RecordType::IXFR => return Answer::Refused(Refusal::Transfer),
        RecordType::OPT | RecordType::ZERO => return Answer::Refused(Refusal::MetaType),
        RecordType::ANY => {}
        // RFC 6895 section 3.1: 128 to 255 are query types and meta types, not record types.
        asked if (128..=255).contains(&u16::from(asked)) => {
            return Answer::Refused(Refusal::MetaType);
        }
        _ => {}
    }
    let mut name = LowerName::new(&question.name);
    name.set_fqdn(true);
    let context = QueryContext { zone, question, name, rotation };
    if context.name.is_localhost() {
        return context.localhost();
    }
    let apex = zone.apex(&context.name);
    let Some(view) = zone.view(asker) else {
        // A new client in an isolated network may turn out to be exempt.
        let needs_view = apex.is_some() || zone.is_isolated(asker);
        return if needs_view { Answer::Refused(Refusal::NoView) } else { context.forward() };
    };
    let apex = apex.or_else(|| view.apex(&context.name));
    let searched = zone.strip_search_domain(&context.name);
    match (view.entry(searched.as_ref().unwrap_or(&context.name)), apex) {
        (Some(entry), apex) => context.answer_known(view, entry, apex),
        (None, Some(apex)) => context.answer_unknown(view, apex),
        (None, None) if zone.is_isolated(asker) => Answer::Refused(Refusal::Isolated),
        (None, None) => context.forward(),
    }
}

/// A query while its answer is determined.
struct QueryContext<'a> {
    zone: &'a Zone,
    question: &'a Query,
    /// The queried name in lower case. Answers repeat the original spelling.
    name: LowerName,
    rotation: u64,
}

impl QueryContext<'_> {
    fn answer_known(&self, view: &View, entry: &Entry, apex: Option<Name>) -> Answer {
        let data = match self.question.query_type {
            RecordType::A => self.pick(&entry.a, |address| RData::A(A(*address))),
            RecordType::AAAA => self.pick(&entry.aaaa, |address| RData::AAAA(AAAA(*address))),
            RecordType::SRV => self.pick(&entry.srv, |srv| RData::SRV(srv.clone())),
            RecordType::PTR => self.pick(&entry.ptr, |name| RData::PTR(PTR(name.clone()))),
            RecordType::TXT => self.pick(&entry.txt, |txt| RData::TXT(txt.clone())),
            RecordType::ANY => vec![any()],
            RecordType::SOA if apex.as_ref().is_some_and(|apex| *apex == *self.name) => {
                vec![self.soa(self.question.name.clone()).data]
            }
            // For any other type, the name has no records.
            _ => Vec::new(),
        };
        if data.is_empty() {
            // One of our names outside our suffixes, such as an alias `api.example.com`, is its own apex: its negative
            // answers must not apply to the surrounding domain.
            return Answer::NoData {
                soa: self.soa(apex.unwrap_or_else(|| self.question.name.clone())),
            };
        }
        let additionals = self.additionals(view, &data);
        Answer::Records { answers: self.records(data), additionals }
    }

    fn answer_unknown(&self, view: &View, apex: Name) -> Answer {
        let at_apex = apex == *self.name;
        match self.question.query_type {
            RecordType::SOA if at_apex => Answer::Records {
                answers: vec![*self.soa(self.question.name.clone())],
                additionals: Vec::new(),
            },
            _ if at_apex || view.implies(&self.name) => Answer::NoData { soa: self.soa(apex) },
            _ => Answer::NxDomain { soa: self.soa(apex) },
        }
    }

    fn forward(&self) -> Answer {
        match self.question.query_type {
            RecordType::ANY => Answer::Refused(Refusal::Any),
            _ => Answer::Forward,
        }
    }

    /// RFC 6761 section 6.3: `localhost` always resolves to the loopback address.
    fn localhost(&self) -> Answer {
        let data = match self.question.query_type {
            RecordType::A => RData::A(A(Ipv4Addr::LOCALHOST)),
            RecordType::AAAA => RData::AAAA(AAAA(Ipv6Addr::LOCALHOST)),
            _ => return Answer::NoData { soa: self.soa(Name::root()) },
        };
        Answer::Records { answers: self.records(vec![data]), additionals: Vec::new() }
    }

    /// Returns the records of one type, shuffled by the rotation and limited in number.
    fn pick<T>(&self, items: &[T], data: impl Fn(&T) -> RData) -> Vec<RData> {
        let order = shuffled(items.len(), self.rotation);
        order.into_iter().take(ANSWER_RECORDS_MAX).map(|index| data(&items[index])).collect()
    }

    fn records(&self, data: Vec<RData>) -> Vec<Record> {
        data.into_iter().map(|data| self.record(self.question.name.clone(), data)).collect()
    }

    fn record(&self, name: Name, data: RData) -> Record {
        Record::from_rdata(name, self.zone.ttl(), data)
    }

    /// Returns the addresses of SRV targets, which saves the client another query (RFC 2782).
    fn additionals(&self, view: &View, data: &[RData]) -> Vec<Record> {
        let mut targets: Vec<&Name> = Vec::new();
        for data in data {
            let RData::SRV(srv) = data else { continue };
            if !targets.contains(&&srv.target) {
                targets.push(&srv.target);
            }
        }
        let mut records = Vec::new();
        for target in targets {
            let Some(entry) = view.entry(&LowerName::new(target)) else { continue };
            let a = self.pick(&entry.a, |address| RData::A(A(*address)));
            let aaaa = self.pick(&entry.aaaa, |address| RData::AAAA(AAAA(*address)));
            let addresses = a.into_iter().chain(aaaa);
            records.extend(addresses.map(|data| self.record(target.clone(), data)));
        }
        records.truncate(ADDITIONAL_RECORDS_MAX);
        records
    }

    fn soa(&self, apex: Name) -> Box<Record> {
        let label = |label: &str| {
            // Only a name of almost 255 bytes has no space for another label; it is used unchanged.
            apex.prepend_label(label.as_bytes()).unwrap_or_else(|_| apex.clone())
        };
        let ttl = self.zone.ttl();
        let expire = SOA_REFRESH * 24;
        let data =
            SOA::new(label("ns"), label("hostmaster"), 1, SOA_REFRESH, SOA_REFRESH, expire, ttl);
        Box::new(self.record(apex, RData::SOA(data)))
    }
}

/// Returns the minimal answer to ANY (RFC 8482 section 4.2).
fn any() -> RData {
    RData::HINFO(HINFO::new("RFC8482".to_owned(), String::new()))
}

/// Returns the numbers below `n` in an order determined by `rotation`. Shuffles instead of rotating, so that the load
/// of a removed record is distributed among all others and not just its neighbour.
fn shuffled(n: usize, rotation: u64) -> Vec<usize> {
    let mut order: Vec<usize> = (0..n).collect();
    let mut state = rotation;
    for last in (1..n).rev() {
        let draw = split_mix(&mut state) % (last as u64 + 1);
        order.swap(last, usize::try_from(draw).expect("a number below a usize fits into a usize"));
    }
    order
}

/// SplitMix64 by Steele, Lea and Flood: consecutive seeds give unrelated numbers.
fn split_mix(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut mixed = *state;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}
