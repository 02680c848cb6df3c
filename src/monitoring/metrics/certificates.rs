//! Metrics of sites.

use std::collections::BTreeMap;

use super::text::TextEncoder;

pub(super) fn write_certificates(text: &mut TextEncoder, expiries: &BTreeMap<String, u64>) {
    if expiries.is_empty() {
        return;
    }
    let help = "When the certificate of a site expires, in seconds since 1970.";
    let mut metric = text.gauge("muster_certificate_expiry_seconds", help);
    for (host, expires) in expiries {
        metric.sample(&[("host", host)], *expires);
    }
}
