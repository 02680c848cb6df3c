//! Parses queries and encodes responses. Performs no I/O.

use std::iter;

use hickory_proto::op::{Edns, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::Record;
use hickory_proto::serialize::binary::BinEncoder;

use crate::answer::Answer;

/// Maximum size of a UDP response, and the size we announce. It fits into an IPv6 packet of 1280 bytes, so it is never
/// fragmented (DNS Flag Day 2020).
pub(crate) const UDP_MAX: u16 = 1232;

/// Maximum size of a UDP response to a client without EDNS (RFC 1035 section 4.2.1).
const UDP_PLAIN_MAX: u16 = 512;

/// Maximum size of a query. A name has at most 255 bytes; the rest is for options.
pub(crate) const QUERY_SIZE_MAX: usize = 4096;

/// Maximum number of additional records in a query: one OPT, one signature, and some reserve.
const ADDITIONALS_MAX: u16 = 4;

const HEADER_LENGTH: usize = 12;

/// Length of our OPT record, which has no options (RFC 6891 section 6.1.2).
const OPT_LENGTH: u16 = 11;

/// A received message.
#[derive(Debug)]
pub(crate) enum Incoming {
    /// Not a query. Responding could cause an endless loop between two servers.
    Ignore,
    /// An invalid query, with the error response.
    Reply(Box<Message>),
    /// A valid query.
    Query(Box<Request>),
}

/// A query, and the fields that the response must repeat.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    metadata: Metadata,
    pub(crate) query: Query,
    edns: Option<Edns>,
}

/// Content of a response.
#[derive(Debug)]
pub(crate) enum Reply {
    /// An answer from our zone.
    Authoritative(Answer),
    /// An answer from a resolver: response code, and the records of two sections.
    Forwarded { code: ResponseCode, answers: Vec<Record>, authorities: Vec<Record> },
    /// Only a response code.
    Code(ResponseCode),
}

/// Parses a message. Checks record counts before allocating memory for them.
pub(crate) fn read(bytes: &[u8]) -> Incoming {
    let Some(header) = bytes.first_chunk::<HEADER_LENGTH>() else { return Incoming::Ignore };
    let word = |at: usize| u16::from_be_bytes([header[at], header[at + 1]]);
    let (id, flags) = (word(0), header[2]);
    let is_response = flags & 0x80 != 0;
    if is_response {
        return Incoming::Ignore;
    }
    let op_code = OpCode::from_u8((flags >> 3) & 0x0f);
    let fail = |code| Incoming::Reply(Box::new(Message::error_msg(id, op_code, code)));
    if op_code != OpCode::Query {
        return fail(ResponseCode::NotImp);
    }
    let (questions, answers, authorities, additionals) = (word(4), word(6), word(8), word(10));
    // An IXFR query has one SOA record in its authority section (RFC 1995).
    if questions != 1 || answers != 0 || authorities > 1 || additionals > ADDITIONALS_MAX {
        return fail(ResponseCode::FormErr);
    }
    let Ok(mut message) = Message::from_vec(bytes) else { return fail(ResponseCode::FormErr) };
    let Some(query) = message.queries.pop() else { return fail(ResponseCode::FormErr) };
    let request = Request { metadata: message.metadata, query, edns: message.edns };
    if request.edns.as_ref().is_some_and(|edns| edns.version() != 0) {
        return Incoming::Reply(Box::new(request.reply(Reply::Code(ResponseCode::BADVERS), false)));
    }
    Incoming::Query(Box::new(request))
}

impl Request {
    pub(crate) fn wants_recursion(&self) -> bool {
        self.metadata.recursion_desired
    }

    /// Returns the maximum size of a UDP response to this client.
    pub(crate) fn udp_max(&self) -> u16 {
        match &self.edns {
            Some(edns) => edns.max_payload().clamp(UDP_PLAIN_MAX, UDP_MAX),
            None => UDP_PLAIN_MAX,
        }
    }

    /// Returns the message for `reply`. `forwards` sets the "recursion available" flag.
    pub(crate) fn reply(&self, reply: Reply, forwards: bool) -> Message {
        let mut message = Message::new(self.metadata.id, MessageType::Response, OpCode::Query);
        message.metadata = Metadata::response_from_request(&self.metadata);
        message.metadata.recursion_available = forwards;
        message.queries.push(self.query.clone());
        if let Some(request_edns) = &self.edns {
            let mut edns = Edns::new();
            // RFC 3225 section 3: copy the DO bit. We have no signatures to send.
            edns.set_max_payload(UDP_MAX).set_dnssec_ok(request_edns.flags().dnssec_ok);
            message.edns = Some(edns);
        }
        fill(&mut message, reply);
        message
    }
}

fn fill(message: &mut Message, reply: Reply) {
    match reply {
        Reply::Code(code) => message.metadata.response_code = code,
        Reply::Forwarded { code, answers, authorities } => {
            message.metadata.response_code = code;
            message.answers = answers;
            message.authorities = authorities;
        }
        Reply::Authoritative(Answer::Records { answers, additionals }) => {
            message.metadata.authoritative = true;
            message.answers = answers;
            message.additionals = additionals;
        }
        Reply::Authoritative(Answer::NoData { soa }) => {
            message.metadata.authoritative = true;
            message.authorities.push(*soa);
        }
        Reply::Authoritative(Answer::NxDomain { soa }) => {
            message.metadata.authoritative = true;
            message.metadata.response_code = ResponseCode::NXDomain;
            message.authorities.push(*soa);
        }
        // The name is outside our zone, and forwarding is disabled.
        Reply::Authoritative(Answer::Forward | Answer::Refused(_)) => {
            message.metadata.response_code = ResponseCode::Refused;
        }
    }
}

/// An encoded message, and whether it was truncated (the TC bit is set).
pub(crate) struct Encoded {
    pub(crate) bytes: Vec<u8>,
    pub(crate) truncated: bool,
}

/// Encodes `message` in at most `max` bytes. Omits additional records first, without setting the TC bit (RFC 2181
/// section 9), then as many answers as necessary, with the TC bit. Returns `None` if not even the question fits, or a
/// record cannot be encoded.
pub(crate) fn encode(mut message: Message, max: u16) -> Option<Encoded> {
    let bytes = message.to_vec().ok()?;
    if bytes.len() <= usize::from(max) {
        return Some(Encoded { bytes, truncated: false });
    }
    if !message.additionals.is_empty() {
        message.additionals.clear();
        let bytes = message.to_vec().ok()?;
        if bytes.len() <= usize::from(max) {
            return Some(Encoded { bytes, truncated: false });
        }
    }
    message.authorities.clear();
    let budget = max - if message.edns.is_some() { OPT_LENGTH } else { 0 };
    let n_fitting = count_fitting(&message, budget)?;
    message.answers.truncate(n_fitting);
    message.metadata.truncation = true;
    let bytes = message.to_vec().ok()?;
    debug_assert!(bytes.len() <= usize::from(max), "the answers were truncated to fit");
    Some(Encoded { bytes, truncated: true })
}

/// Returns how many answers fit into `budget` bytes besides header and question.
fn count_fitting(message: &Message, budget: u16) -> Option<usize> {
    let mut bytes = Vec::with_capacity(usize::from(budget));
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(budget);
    let header = hickory_proto::op::emit_message_parts(
        &message.metadata,
        &mut message.queries.iter(),
        &mut message.answers.iter(),
        &mut iter::empty::<&Record>(),
        &mut iter::empty::<&Record>(),
        None,
        None,
        &mut encoder,
    );
    header.ok().map(|header| usize::from(header.counts.answers))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use hickory_proto::rr::rdata::A;
    use hickory_proto::rr::{Name, RData, RecordType};

    use super::*;

    fn question(edns: Option<u16>) -> Message {
        let mut message = Message::query();
        message.metadata.id = 7;
        message.metadata.recursion_desired = true;
        let name = Name::from_ascii("tasks.web.").unwrap();
        message.add_query(Query::query(name, RecordType::A));
        message.edns = edns.map(|size| {
            let mut edns = Edns::new();
            edns.set_max_payload(size).set_dnssec_ok(true);
            edns
        });
        message
    }

    fn records(n: u32) -> Vec<Record> {
        let name = Name::from_ascii("tasks.web.").unwrap();
        let data = |n: u32| RData::A(A(Ipv4Addr::from(0x0a00_0000 + n)));
        (0..n).map(|n| Record::from_rdata(name.clone(), 1, data(n))).collect()
    }

    /// Changes a message with `change` and parses it.
    #[track_caller]
    fn check(change: impl FnOnce(&mut Vec<u8>), expected: &str) {
        let mut bytes = question(Some(1400)).to_vec().unwrap();
        change(&mut bytes);
        let seen = match read(&bytes) {
            Incoming::Ignore => "ignore".to_owned(),
            Incoming::Reply(message) => format!("{} {:?}", message.id, message.response_code),
            Incoming::Query(request) => format!("ask {}", request.query),
        };
        assert_eq!(seen, expected);
    }

    #[test]
    fn queries_are_parsed_and_other_messages_ignored_or_refused() {
        check(|_| {}, "ask tasks.web. IN A");
        check(|bytes| bytes.clear(), "ignore");
        check(|bytes| bytes.truncate(11), "ignore");
        check(|bytes| bytes[2] |= 0x80, "ignore");
        check(|bytes| bytes.truncate(20), "7 FormErr");
        check(|bytes| bytes[2] = 5 << 3, "7 NotImp");
        check(|bytes| bytes[5] = 0, "7 FormErr");
        check(|bytes| bytes[5] = 2, "7 FormErr");
        check(|bytes| bytes[4] = 0xff, "7 FormErr");
        check(|bytes| bytes[7] = 1, "7 FormErr");
        check(|bytes| bytes[10] = 0xff, "7 FormErr");
        // The EDNS version is the fifth byte from the end of an OPT record without options.
        check(|bytes| *bytes.iter_mut().nth_back(4).unwrap() = 1, "7 BADVERS");
    }

    #[test]
    fn parser_never_panics_on_two_byte_mutations() {
        let bytes = question(Some(1400)).to_vec().unwrap();
        for at in 0..bytes.len() {
            for value in 0..=u8::MAX {
                let mut changed = bytes.clone();
                changed[at] = value;
                let next = (at + 1) % bytes.len();
                changed[next] = value.rotate_left(3);
                if let Incoming::Query(request) = read(&changed) {
                    let reply = request.reply(Reply::Code(ResponseCode::Refused), true);
                    assert!(encode(reply, request.udp_max()).is_some(), "{at} {value}");
                }
            }
        }
    }

    /// Encodes `n` addresses for a client that announces `edns` bytes.
    #[track_caller]
    fn sizes(edns: Option<u16>, n: u32, n_additionals: u32, expected: (usize, bool)) {
        let bytes = question(edns).to_vec().unwrap();
        let Incoming::Query(request) = read(&bytes) else { panic!("a question") };
        let answers = records(n);
        let additionals = records(n_additionals);
        let reply = Reply::Authoritative(Answer::Records { answers, additionals });
        let max = request.udp_max();
        let encoded = encode(request.reply(reply, false), max).unwrap();
        assert!(encoded.bytes.len() <= usize::from(max), "{} bytes", encoded.bytes.len());
        let message = Message::from_vec(&encoded.bytes).unwrap();
        assert_eq!((message.answers.len(), message.truncation), expected);
        assert_eq!(encoded.truncated, message.truncation);
        assert!(message.authoritative && message.recursion_desired);
        assert_eq!(message.edns.is_some(), edns.is_some(), "EDNS is answered with EDNS");
        if let Some(edns) = message.edns {
            assert_eq!((edns.max_payload(), edns.flags().dnssec_ok), (UDP_MAX, true));
        }
    }

    #[test]
    fn response_respects_the_client_size_limit() {
        // 12 bytes for the header, 15 for the question, 16 per address, and 11 for EDNS.
        sizes(None, 30, 0, (30, false));
        sizes(None, 31, 0, (30, true));
        sizes(Some(0), 31, 0, (29, true));
        sizes(Some(1232), 74, 0, (74, false));
        sizes(Some(1232), 75, 0, (74, true));
        sizes(Some(4096), 1000, 0, (74, true));
        sizes(Some(800), 1000, 0, (47, true));
    }

    #[test]
    fn truncation_drops_additional_records_first() {
        sizes(Some(1232), 74, 40, (74, false));
        sizes(Some(1232), 75, 40, (74, true));
    }
}
