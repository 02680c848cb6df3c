//! Metrics of the DNS resolver and the tunnels to other hosts.

use std::collections::BTreeMap;

use super::text::{Kind, TextEncoder};
use muster_network::overlay::PeerState;

pub(super) fn write_resolver(text: &mut TextEncoder, counts: &muster_dns::Counts) {
    let help = "Valid DNS queries received by this host's resolver.";
    text.counter("muster_dns_questions_total", help).sample(&[], counts.questions);
    let help = "Answers of this host's resolver by result: cluster records, negative answers, \
                failed forwards, and refused queries.";
    let mut metric = text.counter("muster_dns_answers_total", help);
    for (kind, n) in [
        ("records", counts.records),
        ("negative", counts.negative),
        ("failed", counts.failed),
        ("refused", counts.refused),
    ] {
        metric.sample(&[("kind", kind)], n);
    }
    let help = "DNS queries forwarded to another resolver.";
    text.counter("muster_dns_forwarded_total", help).sample(&[], counts.forwarded);
    let help = "DNS queries that were dropped because of rate limits or invalid data.";
    let mut metric = text.counter("muster_dns_dropped_total", help);
    for (reason, n) in [("limited", counts.limited), ("malformed", counts.malformed)] {
        metric.sample(&[("reason", reason)], n);
    }
    let help = "DNS answers that were truncated because of their size.";
    text.counter("muster_dns_truncated_total", help).sample(&[], counts.truncated);
}

pub(super) fn write_tunnels(text: &mut TextEncoder, tunnels: &BTreeMap<String, PeerState>) {
    let mut write = |name, kind, help, value: fn(&PeerState) -> u64| {
        let mut metric = text.metric(name, kind, help);
        for (host, state) in tunnels {
            metric.sample(&[("host", host)], value(state));
        }
    };
    let help = "Whether there is an open tunnel to a host.";
    write("muster_tunnel_up", Kind::Gauge, help, |peer| peer.open.into());
    let help = "Container packets sent to a host.";
    write("muster_tunnel_sent_packets_total", Kind::Counter, help, |peer| peer.counts.sent);
    let help = "Their bytes.";
    write("muster_tunnel_sent_bytes_total", Kind::Counter, help, |peer| peer.counts.sent_bytes);
    let help = "Container packets received from a host.";
    write("muster_tunnel_received_packets_total", Kind::Counter, help, |peer| peer.counts.received);
    let help = "Their bytes.";
    write("muster_tunnel_received_bytes_total", Kind::Counter, help, |peer| {
        peer.counts.received_bytes
    });
    let help = "Packets to a host that were dropped because there was no tunnel, its buffer was \
                full, or they were too large.";
    write("muster_tunnel_dropped_packets_total", Kind::Counter, help, |peer| {
        peer.counts.no_tunnel + peer.counts.full + peer.counts.too_large
    });
}
