//! Measures the load of the whole machine, not only of muster's containers.

use std::fs;

/// The previous values of the kernel's counters.
#[derive(Debug, Default)]
pub(crate) struct LoadSampler {
    /// Total and idle CPU time in ticks.
    previous: Option<(u64, u64)>,
}

impl LoadSampler {
    /// Returns the used fraction of the CPU since the last call or of the memory, whichever is higher. Returns `None`
    /// if the kernel does not report them.
    pub(crate) fn utilization(&mut self) -> Option<f64> {
        let stat = fs::read_to_string("/proc/stat").ok()?;
        let memory = fs::read_to_string("/proc/meminfo").ok()?;
        self.update(&stat, &memory)
    }

    fn update(&mut self, stat: &str, memory: &str) -> Option<f64> {
        let memory = memory_in_use(memory)?;
        let now = cpu_time(stat)?;
        let (all, idle) = self.previous.replace(now).unwrap_or(now);
        let (all, idle) = (now.0.saturating_sub(all), now.1.saturating_sub(idle));
        let cpu = if all == 0 { 0.0 } else { 1.0 - idle.min(all) as f64 / all as f64 };
        Some(cpu.max(memory))
    }
}

/// Returns total and idle ticks of all CPUs. The fourth and fifth fields are idle and I/O wait. Guest time, the ninth
/// and tenth field, is already included in user time.
fn cpu_time(stat: &str) -> Option<(u64, u64)> {
    let line = stat.lines().find_map(|line| line.strip_prefix("cpu "))?;
    let ticks: Option<Vec<u64>> =
        line.split_whitespace().take(8).map(|number| number.parse().ok()).collect();
    let ticks = ticks.filter(|ticks| ticks.len() >= 5)?;
    Some((ticks.iter().sum(), ticks[3] + ticks[4]))
}

fn memory_in_use(text: &str) -> Option<f64> {
    let value = |key: &str| -> Option<f64> {
        let line = text.lines().find_map(|line| line.strip_prefix(key))?;
        line.trim().trim_end_matches(" kB").parse().ok()
    };
    let (all, available) = (value("MemTotal:")?, value("MemAvailable:")?);
    (all > 0.0).then(|| 1.0 - available / all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_is_the_higher_of_cpu_and_memory() {
        let memory =
            |free| format!("MemTotal:  1000 kB\nMemFree: 1 kB\nMemAvailable:  {free} kB\n");
        let mut gauge = LoadSampler::default();
        let first = gauge.update("cpu  100 0 100 700 100 0 0 0 50 0\ncpu0 1 1\n", &memory(900));
        assert!((first.unwrap() - 0.1).abs() < 1e-9, "no time has passed: {first:?}");
        let busy = gauge.update("cpu  170 0 110 715 105 0 0 0 60 0\n", &memory(900));
        assert!((busy.unwrap() - 0.8).abs() < 1e-9, "{busy:?}");
        let full = gauge.update("cpu  170 0 110 815 105 0 0 0 60 0\n", &memory(50));
        assert!((full.unwrap() - 0.95).abs() < 1e-9, "{full:?}");
    }

    #[test]
    fn reads_real_counters_and_tolerates_malformed_ones() {
        assert!(LoadSampler::default().utilization().is_some());
        for (stat, memory) in [("", ""), ("cpu  a b\n", "MemTotal: 1 kB"), ("cpu  1 2\n", "x")] {
            assert_eq!(LoadSampler::default().update(stat, memory), None);
        }
    }
}
