//! Counts the core's work for the largest revisions that the limits allow. Each runs in a process of its own, with a
//! cap on memory and CPU time, in which glibc's `libmemusage` counts the allocations.

mod limits;
mod values;

use std::process::Command;

use muster_logic::Delta;
use muster_logic::core::{Event, Now};
use muster_logic::network::names::name_table;
use muster_logic::plan::plan;
use muster_model::{Intent, RecordKey, Revision, SealedRevision, WallSeconds};

use crate::planning::hosts;
use crate::simulator::world::host_id;
use crate::weight::{learn, record, statuses};

/// Environment variable that names the case of a subprocess.
const CASE_VARIABLE: &str = "MUSTER_SIM_CASE";
/// The caps. They end a case whose work is quadratic but allocates nothing.
const CAPS: [&str; 2] = ["--data=4000000000", "--cpu=60"];
const N_HOSTS: usize = 10;
const WALL: WallSeconds = WallSeconds(1_800_000_000);

/// The allocations of a process.
#[derive(Debug, Clone, Copy)]
struct Work {
    n_allocations: u64,
    /// Their total size.
    bytes: u64,
}

/// Runs a case of an ignored test in a subprocess.
fn count(test: &str, case: &str) -> Work {
    let mut child = Command::new("prlimit");
    child.args(CAPS).args(["env", "LD_PRELOAD=libmemusage.so"]);
    child.arg(std::env::current_exe().unwrap()).args([test, "--exact", "--ignored", "--nocapture"]);
    let output = child.env(CASE_VARIABLE, case).output().unwrap();
    let (stdout, stderr) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    let (message, _) = stderr.split_once("Memory usage").unwrap_or((&stderr, ""));
    assert!(stdout.contains("1 passed"), "{case}: {}\n{stdout}\n{message}", output.status);
    let number_after = |label: &str| -> u64 {
        let (_, rest) = stderr.split_once(label).expect("libmemusage prints it");
        // libmemusage prints in colour.
        let rest = rest.trim_start_matches("\x1b[0m").trim_start();
        rest.split(|c: char| !c.is_ascii_digit()).next().unwrap().parse().unwrap()
    };
    let n_allocations = [" malloc|", "realloc|", " calloc|"].map(number_after).iter().sum();
    let work = Work { n_allocations, bytes: number_after("heap total:") };
    println!("{case}: {work:?}");
    work
}

fn current_case() -> String {
    std::env::var(CASE_VARIABLE).expect("`count` sets it")
}

/// Does what a host does with a revision: plans it, derives names, plans again, plans its removal, and starts its
/// replicas. Returns the number of replicas that were placed.
fn deploy_and_remove(revision: Revision) -> usize {
    let mut core = hosts(N_HOSTS);
    let revision = SealedRevision::new(revision);
    let (app, announced) = (revision.app.clone(), Default::default());
    let mut planned = plan(&core.view().with_clock(WALL, &announced), &app, &revision).unwrap();
    planned.coordinator = host_id(1);
    let mut records = statuses(&planned);
    records.retain(|record| record.owner != host_id(0));
    records.push(record(host_id(1), RecordKey::Plan(app.clone()), &planned));
    learn(&mut core, Delta { records, revisions: vec![revision.clone()] });
    // The replicas of this host do not run, so that it would not serve their names.
    let (mut view, other) = (core.view(), host_id(1));
    view.me = &other;
    name_table(&view);
    // Every schedule has become due.
    let later = WallSeconds(WALL.0 + 41 * 366 * 86_400);
    plan(&core.view().with_clock(later, &announced), &app, &revision);
    let removal = Revision {
        app: app.clone(),
        intent: Intent::Remove,
        ..muster_model::testing::revision(2, &[])
    };
    assert!(plan(&core.view(), &app, &removal.into()).is_some());
    // A new core first waits for its peers.
    while !core.has_caught_up() {
        let now = Now { moment: core.next_deadline(), wall: WALL };
        core.handle(now, Event::Timer, &mut Vec::new());
    }
    planned.assignments.len()
}
