//! Gives each running test a lab name of its own, also across processes. The test runner limits how many run at once.

use std::fs::{self, File};

use super::process::repository_file;

/// The exclusive use of a lab name, until it is dropped.
pub(crate) struct Slot {
    pub(crate) name: String,
    _lock: File,
}

impl Slot {
    /// Takes the first free name. Names are reused, so a later test removes what a killed one left behind.
    pub(crate) fn take() -> Self {
        let folder = repository_file(".lab/cache/slots");
        fs::create_dir_all(&folder).expect("the repository is writable");
        let try_lock = |n: u8| {
            let name = format!("test-{n}");
            let lock = File::create(folder.join(&name)).expect("the folder is ours");
            lock.try_lock().ok().map(|()| Self { name, _lock: lock })
        };
        (1..=u8::MAX).find_map(try_lock).expect("fewer than 255 labs run")
    }
}
