//! Metrics of sites.

use std::collections::BTreeMap;

use super::text::{Kind, TextEncoder};

pub(super) fn write_certificates(text: &mut TextEncoder, expiries: &BTreeMap<String, u64>) {
    if expiries.is_empty() {
        return;
    }
    let help = "When the certificate of a site expires, in seconds since 1970.";
    let mut metric = text.metric("muster_certificate_expiry_seconds", Kind::Gauge, help);
    for (host, expires) in expiries {
        metric.sample(&[("host", host)], *expires);
    }
}
