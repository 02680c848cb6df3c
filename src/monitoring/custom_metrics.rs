//! Fetches custom metrics for autoscaling rules from HTTP pages and commands in containers, with limits for time and
//! size.

mod http;
mod json;
mod prometheus;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use tokio::time::timeout;

use muster_docker::Exec;
use muster_docker::dynamic::Engine;
use muster_model::{Aggregate, Fetched, Hook, HttpUrl, ScaleMetric};

/// Timeout per metric, so that a hanging page does not delay the others.
const FETCH_TIMEOUT: Duration = Duration::from_secs(3);

/// Source of a metric.
#[derive(Debug, Clone, PartialEq)]
pub enum Source {
    /// HTTP pages at these addresses, whose values are added up. Without addresses, the host name is resolved with the
    /// host's resolver.
    Http {
        /// URL of the page.
        url: HttpUrl,
        /// Addresses of the service's replicas, if the URL contains a service name.
        addresses: Vec<IpAddr>,
    },
    /// A command in this container.
    Command {
        /// Container id.
        container: String,
        /// The command and its arguments.
        command: Vec<String>,
    },
    /// Not available, with the reason.
    Unavailable(String),
}

/// Fetches the value of a metric.
pub async fn fetch(engine: &dyn Engine, metric: &ScaleMetric, source: &Source) -> Fetched {
    let number = match source {
        Source::Unavailable(reason) => Err(reason.clone()),
        Source::Command { container, command } => run(engine, container, command).await,
        Source::Http { url, addresses } => {
            let fetched = timeout(FETCH_TIMEOUT, fetch_pages(metric, url, addresses)).await;
            fetched.unwrap_or_else(|_| {
                Err(format!("`{}` timed out after {} s", url.host, FETCH_TIMEOUT.as_secs()))
            })
        }
    };
    number.map_or_else(Fetched::Failed, Fetched::of)
}

async fn fetch_pages(
    metric: &ScaleMetric,
    url: &HttpUrl,
    addresses: &[IpAddr],
) -> Result<f64, String> {
    let mut all: Vec<SocketAddr> =
        addresses.iter().map(|ip| SocketAddr::new(*ip, url.port)).collect();
    if all.is_empty() {
        let found = tokio::net::lookup_host((url.host.as_str(), url.port)).await;
        let found = found.map_err(|error| format!("cannot resolve `{}`: {error}", url.host))?;
        all.extend(found.take(1));
    }
    let mut sum = 0.0;
    for address in all {
        let page = http::get(url, address).await?;
        sum += extract_value(metric, &page)?;
    }
    Ok(sum)
}

fn extract_value(metric: &ScaleMetric, page: &[u8]) -> Result<f64, String> {
    match metric {
        ScaleMetric::Prometheus { name, labels, aggregate, url: _ } => {
            let text = String::from_utf8_lossy(page);
            let values: Vec<f64> = prometheus::samples(&text, name, labels).collect();
            aggregate_samples(&values, *aggregate)
                .ok_or_else(|| format!("the page does not contain the metric `{name}`"))
        }
        ScaleMetric::Json { path, url: _ } => json::number(page, path),
        ScaleMetric::Cpu
        | ScaleMetric::Memory
        | ScaleMetric::Connections
        | ScaleMetric::Requests
        | ScaleMetric::Concurrency
        | ScaleMetric::Exec { .. } => Err("bug: this metric is not read from a page".to_owned()),
    }
}

/// Returns `None` without samples. A single NaN makes the result NaN.
fn aggregate_samples(values: &[f64], aggregate: Aggregate) -> Option<f64> {
    let first = *values.first()?;
    if values.iter().any(|value| value.is_nan()) {
        return Some(f64::NAN);
    }
    let sum: f64 = values.iter().sum();
    Some(match aggregate {
        Aggregate::Sum => sum,
        Aggregate::Avg => sum / values.len() as f64,
        Aggregate::Max => values.iter().copied().fold(first, f64::max),
        Aggregate::Min => values.iter().copied().fold(first, f64::min),
    })
}

/// Returns the first word of a command's output.
async fn run(engine: &dyn Engine, container: &str, command: &[String]) -> Result<f64, String> {
    let hook = Hook { command: command.to_vec(), ..Hook::default() };
    let exec = Exec { hook, limit: FETCH_TIMEOUT };
    let program = command.first().map(String::as_str).unwrap_or_default();
    let end = engine.exec(container, &exec).await.map_err(|error| error.sentence())?;
    if end.code != 0 {
        let last = end.output.lines().last().unwrap_or_default().trim().to_owned();
        return Err(format!("`{program}` exited with code {}: {last}", end.code));
    }
    parse_first_word(&end.output)
        .ok_or_else(|| format!("the output of `{program}` is not a number"))
}

fn parse_first_word(output: &str) -> Option<f64> {
    output.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_aggregated() {
        let values = [3.0, 1.0, 5.0];
        let cases = [
            (Aggregate::Sum, 9.0),
            (Aggregate::Avg, 3.0),
            (Aggregate::Max, 5.0),
            (Aggregate::Min, 1.0),
        ];
        for (aggregate, expected) in cases {
            assert_eq!(aggregate_samples(&values, aggregate), Some(expected));
            assert_eq!(aggregate_samples(&[], aggregate), None);
            let wrong =
                aggregate_samples(&[3.0, f64::NAN, 5.0], aggregate).expect("there are some");
            assert!(wrong.is_nan(), "{aggregate:?}");
        }
    }

    #[test]
    fn command_value_is_the_first_word_of_its_output() {
        for (output, expected) in
            [("62\n", Some(62.0)), ("  6.5 jobs\n", Some(6.5)), ("", None), ("none 5", None)]
        {
            assert_eq!(parse_first_word(output), expected, "{output}");
        }
        assert!(parse_first_word("NaN").expect("it is a float").is_nan());
    }
}
