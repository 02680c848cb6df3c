//! From measurements to the merged answer, with the time as data.

use std::sync::Arc;

use super::history::{History, SERVICES_MAX, Sample};
use super::sample::{RequestCounters, ResourceUsage, sample};
use super::shared::SharedTrends;
use super::*;
use muster_ingress::report::{Report, SiteReport};
use muster_model::{AppName, Moment, ServiceName, WallSeconds};

/// A slot with which an average starts.
const FIRST_SLOT: u64 = 120_000_000;
const SLOTS_PER_DAY: u64 = 5760;

fn service_key(service: &str) -> (AppName, ServiceName) {
    ("shop".into(), service.into())
}

/// Returns a sample with one replica of each service, which uses 100 bytes.
fn running(services: &[&str]) -> Sample {
    let taken = ResourceUsage { cpus: Some(0.5), memory: Some(100.0) };
    sample(
        services.iter().map(|name| (service_key(name), taken, Some(2))).collect(),
        BTreeMap::new(),
    )
}

fn history(slots: impl IntoIterator<Item = u64>, at: impl Fn(u64) -> Sample) -> History {
    let mut history = History::default();
    for slot in slots {
        history.add(FIRST_SLOT + slot, &at(slot));
    }
    history
}

/// Returns the window of a request shortly after a slot has ended.
fn window(seconds: u32, slot: u64) -> Window {
    Window::covering(seconds, WallSeconds((FIRST_SLOT + slot + 1) * 15 + 5))
}

fn merged(hosts: &[&History], seconds: u32, slot: u64) -> TrendsView {
    let window = window(seconds, slot);
    let parts = hosts.iter().flat_map(|history| history.app_series(&"shop".into(), window));
    last(merge(window, &["web".to_owned()], parts, Vec::new()), window, seconds)
}

#[test]
fn hosts_are_summed_and_gaps_are_preserved() {
    let alpha = history([0, 1, 3], |_| running(&["web", "web"]));
    let beta = history([1], |_| running(&["web"]));
    let view = merged(&[&alpha, &beta], 75, 3);
    assert_eq!((view.start, view.step_seconds), ((FIRST_SLOT - 1) * 15, 15));
    let web = &view.series[0];
    assert_eq!(web.memory, [None, Some(200.0), Some(300.0), None, Some(200.0)]);
    assert_eq!((web.cpu[2], web.connections[2]), (Some(1.5), Some(6.0)));
    assert_eq!(web.requests, [None; 5]);
}

#[test]
fn service_without_data_has_only_gaps() {
    assert_eq!(merged(&[], 3600, 0).series, [Series::unknown("web".to_owned(), 240)]);
}

#[test]
fn day_window_uses_five_minute_averages() {
    let two_or_one = |slot| running(&["web", "web"][..1 + slot as usize % 2]);
    let alpha = history(0..SLOTS_PER_DAY + 40, two_or_one);
    let view = merged(&[&alpha], 86_400, SLOTS_PER_DAY + 39);
    assert_eq!((view.start, view.step_seconds), ((FIRST_SLOT + 40) * 15, 300));
    assert_eq!(view.series[0].memory, [Some(150.0); 288]);
}

#[test]
fn moved_replica_counts_once_in_the_average() {
    let alpha = history(0..20, |slot| running(if slot < 5 { &["web"] } else { &[] }));
    let beta = history(0..20, |slot| running(if slot < 5 { &[] } else { &["web"] }));
    let view = merged(&[&alpha, &beta], 86_400, 19);
    assert_eq!(view.series[0].memory[286..], [None, Some(100.0)]);
}

#[test]
fn empty_host_reports_zero_but_unresponsive_engine_leaves_a_gap() {
    assert_eq!(running(&[]).host, [Some(0.0), Some(0.0), None, Some(0.0)]);
    let unmeasured = vec![(service_key("web"), ResourceUsage::default(), None)];
    assert_eq!(sample(unmeasured, BTreeMap::new()).host, [None; 4]);
}

#[test]
fn services_are_evicted_after_a_day_or_at_capacity() {
    let names = |history: &History| -> Vec<String> {
        let series = history.app_series(&"shop".into(), window(3600, 1));
        series.into_iter().map(|series| series.name).collect()
    };
    let mut alpha = history([0], |_| running(&["old"]));
    alpha.add(FIRST_SLOT + SLOTS_PER_DAY - 1, &running(&[]));
    assert_eq!(names(&alpha), ["old"]);
    alpha.add(FIRST_SLOT + SLOTS_PER_DAY, &running(&[]));
    assert_eq!(names(&alpha), [""; 0]);
    let many: Vec<String> = (0..SERVICES_MAX).map(|n| format!("new{n:03}")).collect();
    let mut alpha = history([0], |_| running(&["old"]));
    alpha.add(FIRST_SLOT + 1, &running(&many.iter().map(String::as_str).collect::<Vec<_>>()));
    assert_eq!(names(&alpha), many);
}

#[test]
fn request_rates_need_two_readings_of_the_same_counter() {
    let mut requests = RequestCounters::default();
    let mut rate = |seconds: u64, total: Option<u64>| {
        let site = |total| SiteReport {
            app: "shop".into(),
            service: "web".into(),
            statuses: [0, total, 0, 0, 0],
            durations: Default::default(),
            total_ms: 0,
            waiting: 0,
            open: 0,
            busy_seconds: 0.0,
        };
        let report = total.map(|total| Report { sites: vec![site(total)], ..Report::default() });
        requests.rates(Moment(seconds * 1000), report).get(&service_key("web")).copied()
    };
    assert_eq!(rate(0, Some(1000)), None);
    assert_eq!(rate(15, Some(1030)), Some(2.0));
    assert_eq!(rate(30, Some(1030)), Some(0.0));
    assert_eq!(rate(45, Some(5)), None, "the process was replaced");
    assert_eq!(rate(60, None), None);
    assert_eq!(rate(75, Some(500)), None);
}

#[test]
fn host_loads_only_its_own_intact_file() {
    let folder = tempfile::tempdir().unwrap();
    let trends = SharedTrends::default();
    trends.add(FIRST_SLOT, &running(&["web"]));
    trends.save(folder.path(), &"h1".into()).unwrap();
    let read = |trends: &SharedTrends| trends.read(Some(&"shop".into()), window(60, 0), "alpha");
    let loaded = |host: &str| read(&SharedTrends::load(folder.path(), &host.into()));
    assert_eq!(loaded("h1")[0].memory[239], Some(100.0));
    assert_eq!(loaded("h1"), read(&trends));
    assert_eq!(loaded("h2"), []);
    let file = folder.path().join("trends.json");
    std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace("AAAA", "")).unwrap();
    assert_eq!(loaded("h1"), []);
}

#[test]
fn responses_are_cached_until_the_next_slot() {
    let (trends, shop) = (SharedTrends::default(), AppName::from("shop"));
    let first = trends.cached(Some(&shop), window(3600, 0));
    assert!(Arc::ptr_eq(&first, &trends.cached(Some(&shop), window(60, 0))));
    assert!(!Arc::ptr_eq(&first, &trends.cached(None, window(3600, 0))));
    assert!(!Arc::ptr_eq(&first, &trends.cached(Some(&shop), window(3601, 0))));
    assert!(!Arc::ptr_eq(&first, &trends.cached(Some(&shop), window(3600, 1))));
    assert_eq!(Arc::strong_count(&first), 1, "the old answer is freed");
}
