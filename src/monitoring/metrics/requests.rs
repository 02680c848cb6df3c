//! Metrics of requests to sites on this host.

use super::text::{Kind, TextEncoder};
use muster_ingress::report::{BOUNDS_MS, Report, SiteReport};

pub(super) fn write_requests(text: &mut TextEncoder, report: &Report) {
    let help = "Open connections of clients to sites on this host.";
    text.gauge("muster_ingress_connections", help).sample(&[], report.connections);
    let help = "Requests to the sites of a service on this host, by status.";
    let mut metric = text.counter("muster_ingress_requests_total", help);
    for site in &report.sites {
        for (n, code) in site.statuses.iter().zip(["1xx", "2xx", "3xx", "4xx", "5xx"]) {
            metric.sample(&[&labels(site)[..], &[("code", code)]].concat(), *n);
        }
    }
    let help = "Requests to the sites of a service that wait for a ready replica.";
    let mut metric = text.gauge("muster_ingress_requests_waiting", help);
    for site in &report.sites {
        metric.sample(&labels(site), site.waiting);
    }
    let help = "Time until the end of the response, in seconds.";
    let mut metric = text.metric("muster_ingress_request_duration_seconds", Kind::Histogram, help);
    for site in &report.sites {
        let labels = labels(site);
        let mut sum = 0;
        let bounds = BOUNDS_MS.iter().map(|bound| (*bound as f64 / 1e3).to_string());
        for (n, bound) in site.durations.iter().zip(bounds.chain(["+Inf".to_owned()])) {
            sum += n;
            metric.suffixed_sample("_bucket", &[&labels[..], &[("le", &bound)]].concat(), sum);
        }
        metric.suffixed_sample("_sum", &labels, site.total_ms as f64 / 1e3);
        metric.suffixed_sample("_count", &labels, sum);
    }
}

fn labels(site: &SiteReport) -> [(&str, &str); 2] {
    [("app", site.app.as_str()), ("service", site.service.as_str())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_add_up() {
        let mut site = SiteReport {
            app: "shop".into(),
            service: "web".into(),
            statuses: [0, 3, 0, 0, 0],
            durations: <_>::default(),
            total_ms: 1500,
            waiting: 0,
            open: 0,
            busy_seconds: 0.0,
        };
        (site.durations[0], site.durations[11]) = (2, 1);
        let mut text = TextEncoder::default();
        write_requests(&mut text, &Report { sites: vec![site], ..Report::default() });
        let text = text.finish();
        let name = "muster_ingress_request_duration_seconds";
        for line in [
            "muster_ingress_requests_total{app=\"shop\",service=\"web\",code=\"2xx\"} 3".to_owned(),
            format!("# TYPE {name} histogram"),
            format!("{name}_bucket{{app=\"shop\",service=\"web\",le=\"0.005\"}} 2"),
            format!("{name}_bucket{{app=\"shop\",service=\"web\",le=\"10\"}} 2"),
            format!("{name}_bucket{{app=\"shop\",service=\"web\",le=\"+Inf\"}} 3"),
            format!("{name}_sum{{app=\"shop\",service=\"web\"}} 1.5"),
            format!("{name}_count{{app=\"shop\",service=\"web\"}} 3"),
        ] {
            assert!(text.lines().any(|one| one == line), "{line} is missing in {text}");
        }
    }
}
