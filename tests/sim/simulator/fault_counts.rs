//! Counts how often each fault actually occurred. A run that hits none proves nothing.

use std::fmt;
use std::time::Duration;

/// Counters of one run, or of many.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FaultCounts {
    pub(crate) submits: u64,
    pub(crate) deaths: u64,
    pub(crate) moved: u64,
    /// Abandoned moves.
    pub(crate) failed_moves: u64,
    pub(crate) partitions: u64,
    pub(crate) one_way: u64,
    pub(crate) pauses: u64,
    pub(crate) crashes: u64,
    pub(crate) records_lost: u64,
    pub(crate) torn_writes: u64,
    pub(crate) refused_writes: u64,
    pub(crate) damaged: u64,
    pub(crate) killed: u64,
    pub(crate) made_unhealthy: u64,
    pub(crate) engines_down: u64,
    pub(crate) pulls: u64,
    pub(crate) lost: u64,
    pub(crate) duplicated: u64,
    pub(crate) conflicts: u64,
    pub(crate) throttled: u64,
    pub(crate) bad_revisions: u64,
    /// Updates that were rolled back.
    pub(crate) rollbacks: u64,
    /// Serving containers that were stopped in a fault-free cluster.
    pub(crate) graceful_stops: u64,
    pub(crate) damages: u64,
    pub(crate) flaps: u64,
    pub(crate) coordinators_killed: u64,
    /// Hosts whose engine refused to change limits.
    pub(crate) refused_resizes: u64,
    pub(crate) returns: u64,
    pub(crate) clock_jumps: u64,
    pub(crate) reordered: u64,
    /// Minutes on slow links.
    pub(crate) slow: u64,
    pub(crate) removals: u64,
    /// Probes sent to replicas.
    pub(crate) probes: u64,
    /// Job runs.
    pub(crate) job_runs: u64,
    /// Completed gangs.
    pub(crate) gangs: u64,
    /// Machines that joined.
    pub(crate) machines: u64,
    /// Hosts that moved to another subnet.
    pub(crate) renumbered: u64,
    pub(crate) events: u64,
    /// The longest time until all hosts detected a death.
    pub(crate) detect: Duration,
    /// The longest time until all replicas of a dead host ran elsewhere.
    pub(crate) failover: Duration,
    /// The longest time from the last host's start until all were healthy, after a full outage.
    pub(crate) cold_start: Duration,
    /// The longest time to converge after a partition healed.
    pub(crate) heal: Duration,
}

impl FaultCounts {
    pub(crate) fn add(&mut self, other: &FaultCounts) {
        let FaultCounts {
            submits,
            deaths,
            moved,
            failed_moves,
            partitions,
            one_way,
            pauses,
            crashes,
            records_lost,
            torn_writes,
            refused_writes,
            damaged,
            killed,
            made_unhealthy,
            engines_down,
            pulls,
            lost,
            duplicated,
            conflicts,
            throttled,
            bad_revisions,
            rollbacks,
            graceful_stops,
            damages,
            flaps,
            coordinators_killed,
            refused_resizes,
            returns,
            clock_jumps,
            reordered,
            slow,
            removals,
            probes,
            job_runs,
            gangs,
            machines,
            renumbered,
            events,
            detect,
            failover,
            cold_start,
            heal,
        } = other;
        self.submits += submits;
        self.deaths += deaths;
        self.moved += moved;
        self.failed_moves += failed_moves;
        self.partitions += partitions;
        self.one_way += one_way;
        self.pauses += pauses;
        self.crashes += crashes;
        self.records_lost += records_lost;
        self.torn_writes += torn_writes;
        self.refused_writes += refused_writes;
        self.damaged += damaged;
        self.killed += killed;
        self.made_unhealthy += made_unhealthy;
        self.engines_down += engines_down;
        self.pulls += pulls;
        self.lost += lost;
        self.duplicated += duplicated;
        self.conflicts += conflicts;
        self.throttled += throttled;
        self.bad_revisions += bad_revisions;
        self.rollbacks += rollbacks;
        self.graceful_stops += graceful_stops;
        self.damages += damages;
        self.flaps += flaps;
        self.coordinators_killed += coordinators_killed;
        self.refused_resizes += refused_resizes;
        self.returns += returns;
        self.clock_jumps += clock_jumps;
        self.reordered += reordered;
        self.slow += slow;
        self.removals += removals;
        self.probes += probes;
        self.job_runs += job_runs;
        self.gangs += gangs;
        self.machines += machines;
        self.renumbered += renumbered;
        self.events += events;
        self.detect = self.detect.max(*detect);
        self.failover = self.failover.max(*failover);
        self.cold_start = self.cold_start.max(*cold_start);
        self.heal = self.heal.max(*heal);
    }

    /// Panics if one of these faults never occurred.
    #[track_caller]
    pub(crate) fn require(&self, wanted: &[(&str, u64)]) {
        for (what, count) in wanted {
            assert!(*count > 0, "no run met {what}, which they are about: {self}");
        }
    }
}

impl fmt::Display for FaultCounts {
    /// Prints only the faults that occurred.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            (self.submits, "submits"),
            (self.deaths, "hosts lost power"),
            (self.moved, "replicas moved"),
            (self.failed_moves, "moves given up"),
            (self.partitions, "partitions"),
            (self.one_way, "one-way cuts"),
            (self.flaps, "links down for 2 s"),
            (self.pauses, "pauses"),
            (self.crashes, "agent crashes"),
            (self.coordinators_killed, "coordinators killed"),
            (self.refused_resizes, "sizes refused"),
            (self.records_lost, "records lost"),
            (self.torn_writes, "power cuts during a write"),
            (self.refused_writes, "writes refused"),
            (self.damages, "disks damaged"),
            (self.damaged, "damages noticed"),
            (self.killed, "containers killed"),
            (self.made_unhealthy, "sickened"),
            (self.engines_down, "engines down"),
            (self.pulls, "pulls"),
            (self.lost, "messages lost"),
            (self.duplicated, "doubled"),
            (self.reordered, "overtaken"),
            (self.conflicts, "conflicts"),
            (self.throttled, "braked"),
            (self.bad_revisions, "bad revisions"),
            (self.rollbacks, "updates undone"),
            (self.graceful_stops, "seen off"),
            (self.clock_jumps, "clocks jumped"),
            (self.returns, "late returns"),
            (self.removals, "hosts removed"),
            (self.job_runs, "runs of jobs"),
            (self.gangs, "gangs"),
            (self.machines, "machines"),
            (self.renumbered, "hosts with new addresses"),
            (self.events, "events"),
        ];
        let nonzero = counts.iter().filter(|(count, _)| *count > 0);
        let parts: Vec<String> = nonzero.map(|(count, what)| format!("{count} {what}")).collect();
        f.write_str(&parts.join(", "))?;
        let times = [
            (self.detect, "to know of a death"),
            (self.failover, "to run elsewhere"),
            (self.heal, "to agree after a heal"),
            (self.cold_start, "to be healthy after a cold start"),
        ];
        for (time, what) in times.iter().filter(|(time, _)| !time.is_zero()) {
            write!(f, "; at most {} ms {what}", time.as_millis())?;
        }
        Ok(())
    }
}
