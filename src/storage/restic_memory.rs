//! Limits the memory of restic, whose index grows with the number of files. The user's variables take precedence.

use crate::disk::blocking;
use crate::size::{DiskUsage, disk_usage};
use crate::storage::Storage;

/// Number of files from which a backup trades speed and compression for memory.
const MANY_FILES: u64 = 250_000;
/// Largest average file size for that, in bytes. Larger files gain too much from compression and from more cores.
const SMALL_FILE: u64 = 8 << 10;

const DEFAULT: &[(&str, &str)] = &[("GOGC", "20")];
/// Each thread and the compressor have their own buffers, and a pack lists all of its files in memory.
const LOW_MEMORY: &[(&str, &str)] = &[
    ("GOGC", "10"),
    ("GOMAXPROCS", "1"),
    ("GOMEMLIMIT", "90MiB"),
    ("RESTIC_COMPRESSION", "off"),
    ("RESTIC_PACK_SIZE", "4"),
];

/// Measures a volume. One that cannot be read from the host counts as empty; restic reports real errors.
pub async fn measure(storage: &Storage, volume: &str) -> DiskUsage {
    match storage.volume(volume).await {
        // With a driver or options, it may be on a file server that hangs.
        Ok(Some(found)) if found.driver == "local" && found.options.is_empty() => {
            blocking(move || Ok(disk_usage(&found.folder))).await.unwrap_or_default()
        }
        _ => DiskUsage::default(),
    }
}

/// Returns restic's environment variables for a volume of this size.
pub fn variables(usage: DiskUsage) -> &'static [(&'static str, &'static str)] {
    let DiskUsage { bytes, n_entries } = usage;
    if n_entries >= MANY_FILES && bytes / n_entries <= SMALL_FILE { LOW_MEMORY } else { DEFAULT }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_many_small_files_select_the_low_memory_settings() {
        let select = |n_entries, size| variables(DiskUsage { bytes: n_entries * size, n_entries });
        assert_eq!(select(1_000_000, 4096), LOW_MEMORY);
        assert_eq!(select(1_000_000, 3_000_000), DEFAULT);
        assert_eq!(select(1000, 4096), DEFAULT);
        assert_eq!(select(0, 0), DEFAULT);
    }
}
