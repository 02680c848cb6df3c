//! Findings for given reports.

use std::path::Path;

use super::*;
use muster_api::{Liveness, PeerReport, TunnelReport};
use muster_docker::api::EngineReport;
use muster_network::NetworkError;

fn verdicts(findings: &[Finding]) -> Vec<(&str, Verdict)> {
    findings.iter().map(|finding| (finding.check.as_str(), finding.verdict)).collect()
}

fn engine() -> EngineReport {
    EngineReport {
        version: "20.10.24".to_owned(),
        api_version: "1.41".to_owned(),
        live_restore: true,
        cgroups: "2".to_owned(),
        warnings: Vec::new(),
        folder: "/var/lib/docker".to_owned(),
    }
}

fn peer() -> PeerReport {
    PeerReport {
        name: "beta".to_owned(),
        address: "192.0.2.2:7400".parse().unwrap(),
        liveness: Liveness::Alive,
        round_trip_us: Some(400),
        skew_ms: Some(-3),
        mtu: Some(1_452),
        error: None,
        tunnel: None,
    }
}

pub(super) fn tunnel() -> TunnelReport {
    TunnelReport {
        open: true,
        packet_max: 1_434,
        round_trip_us: Some(400),
        sent: 1_000,
        lost: 10,
        carried_out: (900, 1_000_000),
        carried_in: (900, 1_000_000),
        dropped: 0,
        refused: 0,
    }
}

#[test]
fn tunnel_is_reported_and_missing_tunnel_is_a_problem() {
    let finding_for = |report: TunnelReport| {
        let peer = PeerReport { tunnel: Some(report), ..peer() };
        let findings = judge(&[peer]);
        findings.into_iter().find(|finding| finding.check == "tunnels").unwrap()
    };
    assert_eq!(finding_for(tunnel()).verdict, Verdict::Ok);
    let good = finding_for(tunnel()).found;
    assert!(good.contains("1434 bytes") && good.contains("1.0 %"), "{good}");
    assert_eq!(finding_for(TunnelReport { lost: 11, ..tunnel() }).verdict, Verdict::Warning);
    let few = TunnelReport { sent: 100, ..tunnel() };
    assert_eq!(finding_for(few).verdict, Verdict::Ok, "a few packets tell nothing");
    let none = finding_for(TunnelReport { open: false, ..tunnel() });
    assert_eq!(none.verdict, Verdict::Problem);
    assert!(none.remedy.is_some_and(|remedy| remedy.contains("7400/udp")));
}

#[test]
fn docker_defaults_are_ok_and_missing_limits_are_a_warning() {
    let all = [("docker", Verdict::Ok), ("live-restore", Verdict::Ok), ("cgroups", Verdict::Ok)];
    assert_eq!(verdicts(&machine::check_docker(&engine())), all);
    let poor = EngineReport {
        live_restore: false,
        warnings: vec![
            "WARNING: No memory limit support".to_owned(),
            "WARNING: bridge-nf-call-iptables is disabled".to_owned(),
        ],
        ..engine()
    };
    let findings = machine::check_docker(&poor);
    assert_eq!((findings[1].verdict, findings[2].verdict), (Verdict::Ok, Verdict::Warning));
    assert_eq!(findings[2].found, "WARNING: No memory limit support");
    assert!(
        findings.iter().all(|finding| (finding.verdict == Verdict::Ok) == finding.remedy.is_none())
    );
}

#[test]
fn pool_overlap_is_reported_with_the_route() {
    let pool = "10.208.0.0/12".parse().unwrap();
    assert_eq!(machine::check_addresses(pool, Ok(())).verdict, Verdict::Ok);
    let route = "10.210.0.0/16".parse().unwrap();
    let overlap = NetworkError::Overlap { pool, route, device: Some("eth1".to_owned()) };
    let finding = machine::check_addresses(pool, Err(overlap));
    assert_eq!(finding.verdict, Verdict::Problem);
    assert!(finding.found.contains("10.210.0.0/16") && finding.found.contains("eth1"));
}

#[test]
fn disabled_forwarding_is_a_problem_only_for_members() {
    let case = |value: Option<&str>, agent| {
        machine::check_forwarding(&value.map(str::to_owned), agent).verdict
    };
    assert_eq!(case(Some("1"), AgentState::Member), Verdict::Ok);
    assert_eq!(case(Some("0"), AgentState::None), Verdict::Ok);
    assert_eq!(case(Some("0"), AgentState::Member), Verdict::Problem);
    assert_eq!(case(None, AgentState::None), Verdict::Problem);
}

#[test]
fn nearly_exhausted_limit_is_fixable() {
    let finding_for = |used| {
        let (check, setting, resource) = ("inotify", "fs.inotify.max_user_instances", "instances");
        kernel::Limit { check, setting, resource, used, max: 128 }.check()
    };
    assert_eq!((finding_for(95).verdict, finding_for(95).fixable), (Verdict::Ok, false));
    assert_eq!((finding_for(96).verdict, finding_for(96).fixable), (Verdict::Warning, true));
    assert_eq!(finding_for(128).verdict, Verdict::Problem);
    assert!(
        finding_for(96).remedy.unwrap().ends_with("`sysctl -w fs.inotify.max_user_instances=256`")
    );
}

#[test]
fn stored_setting_replaces_only_its_old_value() {
    let old = "# mine\nfs.a = 1\nfs.ab=2";
    assert_eq!(kernel::with_setting(old, "fs.a", 4), "# mine\nfs.ab=2\nfs.a = 4\n");
}

#[test]
fn low_disk_space_warns_before_it_runs_out() {
    let verdict_for = |free| machine::disk_space_finding("state", Path::new("/x"), free).verdict;
    assert_eq!(verdict_for(100 << 20), Verdict::Problem);
    assert_eq!(verdict_for(1 << 30), Verdict::Warning);
    assert_eq!(verdict_for(3 << 30), Verdict::Ok);
}

#[test]
fn state_folder_must_exist_or_be_creatable() {
    let folder = tempfile::tempdir().unwrap();
    assert_eq!(machine::check_state(folder.path()).verdict, Verdict::Ok);
    let finding = machine::check_state(&folder.path().join("a/b"));
    assert!(finding.found.contains("can be created"), "{finding:?}");
    let file = folder.path().join("file");
    std::fs::write(&file, "").unwrap();
    assert_eq!(machine::check_state(&file.join("state")).verdict, Verdict::Problem);
}

#[test]
fn peer_check_covers_reachability_clock_skew_and_mtu() {
    let cases: [(PeerReport, &[(&str, Verdict)]); 6] = [
        (peer(), &[("hosts", Verdict::Ok), ("clocks", Verdict::Ok), ("mtu", Verdict::Ok)]),
        (
            PeerReport { round_trip_us: Some(200_000), skew_ms: Some(-1_500), ..peer() },
            &[("hosts", Verdict::Warning), ("clocks", Verdict::Warning), ("mtu", Verdict::Ok)],
        ),
        (
            PeerReport { mtu: Some(1_372), ..peer() },
            &[("hosts", Verdict::Ok), ("clocks", Verdict::Ok), ("mtu", Verdict::Warning)],
        ),
        (PeerReport { mtu: None, ..peer() }, &[("hosts", Verdict::Ok), ("clocks", Verdict::Ok)]),
        (
            PeerReport { liveness: Liveness::Suspect, mtu: None, ..peer() },
            &[("hosts", Verdict::Warning), ("clocks", Verdict::Ok)],
        ),
        (PeerReport { round_trip_us: None, ..peer() }, &[("hosts", Verdict::Problem)]),
    ];
    for (report, expected) in cases {
        assert_eq!(verdicts(&judge(std::slice::from_ref(&report))), expected, "{report:?}");
    }
    assert_eq!(verdicts(&judge(&[])), [("hosts", Verdict::Ok)]);
}

#[test]
fn agent_recognizes_its_own_socket() {
    // On Linux, the first socket is for both address families, like that of an agent.
    for (bound, listen) in [("[::]:0", [0, 0, 0, 0]), ("127.0.0.1:0", [127, 0, 0, 1])] {
        let socket = std::net::UdpSocket::bind(bound).unwrap();
        let port = socket.local_addr().unwrap().port();
        let subject = Subject {
            data_dir: "/nowhere".into(),
            docker: String::new(),
            listen: (listen, port).into(),
            pool: muster_runtime::config::default_pool(),
            overlay: muster_model::Overlay::Quic,
            agent: AgentState::Member,
        };
        assert_eq!(
            machine::check_port(&subject).found,
            format!("the agent is listening on {port}/udp")
        );
    }
}
