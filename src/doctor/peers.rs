//! Evaluates what the agent knows about the other hosts. Pure.

use super::network::HIGH_LATENCY_HINT;
use muster_api::{Finding, HostSummary, Liveness, PeerReport, TunnelReport};

/// Clock difference that makes logs and events hard to correlate. No decision depends on it.
const SKEW_MAX_MS: u64 = 1_000;
/// Largest packet that QUIC's path MTU discovery tries, in bytes. A smaller result means that the path's MTU is below
/// Ethernet's 1500.
const MTU_FULL: u16 = 1_452;
/// Round-trip time that delays failure detection.
const ROUND_TRIP_MAX_MS: u64 = 100;

/// Tolerated loss: one packet in this many. TCP becomes slow above it.
const LOST_MAX: u64 = 100;
/// Fewest sent packets from which to estimate loss.
const SENT_MIN: u64 = 200;

/// Returns the findings for the given reports.
pub fn judge(reports: &[PeerReport]) -> Vec<Finding> {
    if reports.is_empty() {
        return vec![Finding::ok("hosts", "the cluster has no other host")];
    }
    reports.iter().flat_map(check_peer).collect()
}

/// Returns a problem for each host whose agent cannot write its state, and for each part that an agent cannot process.
pub fn judge_stores(hosts: &[HostSummary]) -> Vec<Finding> {
    let failing = hosts.iter().filter(|host| host.state_disk_failing);
    let unwritten = |host: &HostSummary| {
        Finding::problem(
            "state",
            format!("the agent on `{}` cannot write its state", host.name),
            "check whether the disk of its data directory is full, read-only or hanging; until it \
             works again, that host rejects changes",
        )
    };
    let parts =
        hosts.iter().flat_map(|host| host.state_problems.iter().map(move |what| (host, what)));
    let unprocessed = |(host, what): (&HostSummary, &String)| {
        Finding::problem(
            "state",
            format!("the agent on `{}` {what}", host.name),
            "update muster on that host; if that does not help, report a bug with the agent's log. \
             No data was deleted",
        )
    };
    failing.map(unwritten).chain(parts.map(unprocessed)).collect()
}

/// Returns a problem for each reason why a host does not serve sites.
pub fn judge_ingress(hosts: &[HostSummary]) -> Vec<Finding> {
    let remedy = "stop the other program, or correct the setting";
    let mut findings = Vec::new();
    for host in hosts {
        for problem in &host.ingress_problems {
            let found = format!("`{}` does not serve all sites: {problem}", host.name);
            findings.push(Finding::problem("web addresses", found, remedy));
        }
    }
    findings
}

fn check_peer(report: &PeerReport) -> Vec<Finding> {
    let PeerReport { name, address, liveness, round_trip_us, skew_ms, mtu, error, tunnel } = report;
    let (Some(round_trip), Some(skew)) = (round_trip_us, skew_ms) else {
        let error = error.as_deref().unwrap_or("no response");
        let remedy = format!(
            "check that the agent is running there, and that {}/udp is open in both directions",
            address.port()
        );
        return vec![Finding::problem("hosts", format!("`{name}` at {address}: {error}"), remedy)];
    };
    let millis = *round_trip as f64 / 1000.0;
    let message = format!("`{name}` at {address} responds in {millis:.1} ms");
    let mut findings = vec![match liveness {
        _ if round_trip / 1000 > ROUND_TRIP_MAX_MS => {
            Finding::warning("hosts", message, HIGH_LATENCY_HINT)
        }
        Liveness::Alive => Finding::ok("hosts", message),
        Liveness::Suspect | Liveness::Dead => Finding::warning(
            "hosts",
            format!("{message}, but did not respond a moment ago"),
            "run the check again; the link may be losing packets",
        ),
    }];
    let found = format!("the clock on `{name}` is off by {skew} ms");
    let remedy = "synchronize the clock of every host, for example with `timedatectl set-ntp true`";
    findings.push(match skew.unsigned_abs() > SKEW_MAX_MS {
        false => Finding::ok("clocks", found),
        true => Finding::warning("clocks", found, remedy),
    });
    findings.extend(mtu.map(|mtu| match mtu < MTU_FULL {
        false => Finding::ok("mtu", format!("packets of {mtu} bytes reach `{name}`")),
        true => Finding::warning(
            "mtu",
            format!("`{name}` was only reachable with packets of up to {mtu} bytes"),
            "run the check again once the host has been up for a minute; if the result is the same, a \
             tunnel or VLAN on the path has a smaller MTU: set `\"mtu\"` in \
             /etc/docker/daemon.json to that value on every host",
        ),
    }));
    findings.extend(tunnel.as_ref().map(|report| check_tunnel(name, address.port(), report)));
    findings
}

fn check_tunnel(name: &str, port: u16, report: &TunnelReport) -> Finding {
    if !report.open {
        return Finding::problem(
            "tunnels",
            format!(
                "there is no tunnel to `{name}`, so its containers cannot be reached from here"
            ),
            format!(
                "the agent keeps retrying; if it stays down, look for the cause in the logs of \
                 both agents, and check that {port}/udp is open in both directions"
            ),
        );
    }
    let TunnelReport { packet_max, round_trip_us, sent, lost, dropped, .. } = report;
    let millis = round_trip_us.unwrap_or_default() as f64 / 1000.0;
    let percent = *lost as f64 * 100.0 / (*sent).max(1) as f64;
    let message = format!(
        "packets of {packet_max} bytes reach containers on `{name}` in {millis:.1} ms; {percent:.1} % \
         were lost, {dropped} could not be sent"
    );
    if *lost * LOST_MAX > *sent && *sent >= SENT_MIN {
        let remedy = "check for packet loss on the link and for high load on the host; connections \
                      through this tunnel are slow";
        return Finding::warning("tunnels", message, remedy);
    }
    Finding::ok("tunnels", message)
}
