//! Counts how often each fault actually occurred. A run that hits none proves nothing.

use std::fmt;
use std::time::Duration;

/// Declares the fields once, so that `add` cannot miss one.
macro_rules! fault_counts {
    (
        sums { $($(#[$sum_doc:meta])* $sum:ident,)* }
        maxima { $($(#[$max_doc:meta])* $max:ident,)* }
    ) => {
        /// Counters of one run, or of many.
        #[derive(Debug, Clone, Copy, Default)]
        pub(crate) struct FaultCounts {
            $($(#[$sum_doc])* pub(crate) $sum: u64,)*
            $($(#[$max_doc])* pub(crate) $max: Duration,)*
        }

        impl FaultCounts {
            pub(crate) fn add(&mut self, other: &Self) {
                $(self.$sum += other.$sum;)*
                $(self.$max = self.$max.max(other.$max);)*
            }
        }
    };
}

fault_counts! {
    sums {
        submits,
        deaths,
        moved,
        /// Abandoned moves.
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
        /// Updates that were rolled back.
        rollbacks,
        /// Serving containers that were stopped in a fault-free cluster.
        graceful_stops,
        damages,
        flaps,
        coordinators_killed,
        /// Hosts whose engine refused to change limits.
        refused_resizes,
        returns,
        clock_jumps,
        reordered,
        /// Minutes on slow links.
        slow,
        removals,
        /// Probes sent to replicas.
        probes,
                job_runs,
        /// Completed gangs.
        gangs,
        /// Machines that joined.
        machines,
        /// Hosts that moved to another subnet.
        renumbered,
        /// Takeovers that were reported to have lost no commit.
        complete_takeovers,
        events,
    }
    maxima {
        /// The longest time until all hosts detected a death.
        detect,
        /// The longest time until all replicas of a dead host ran elsewhere.
        failover,
        /// The longest time from the last host's start until all were healthy, after a full outage.
        cold_start,
        /// The longest time to converge after a partition healed.
        heal,
    }
}

impl FaultCounts {
    /// Panics if one of these faults never occurred.
    #[track_caller]
    pub(crate) fn require(&self, wanted: &[(&str, u64)]) {
        for (what, count) in wanted {
            assert!(*count > 0, "no run met {what}, which they are about: {self}");
        }
    }

    /// Like [`Self::require`], for faults that only some seeds cause. Checks nothing if too few seeds ran.
    #[track_caller]
    pub(crate) fn require_if_enough_seeds(&self, wanted: &[(&str, u64)]) {
        if crate::has_enough_seeds() {
            self.require(wanted);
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
            (self.slow, "minutes on slow links"),
            (self.probes, "probes"),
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
            (self.made_unhealthy, "made unhealthy"),
            (self.engines_down, "engines down"),
            (self.pulls, "pulls"),
            (self.lost, "messages lost"),
            (self.duplicated, "duplicated"),
            (self.reordered, "reordered"),
            (self.conflicts, "conflicts"),
            (self.throttled, "throttled"),
            (self.bad_revisions, "bad revisions"),
            (self.rollbacks, "rollbacks"),
            (self.graceful_stops, "graceful stops"),
            (self.clock_jumps, "clocks jumped"),
            (self.returns, "late returns"),
            (self.removals, "hosts removed"),
            (self.job_runs, "runs of jobs"),
            (self.gangs, "gangs"),
            (self.machines, "machines"),
            (self.renumbered, "hosts with new addresses"),
            (self.complete_takeovers, "complete takeovers"),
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
