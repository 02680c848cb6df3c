//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

pub(crate) mod doctor {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::AgentState as Standing;

    #[cfg(target_os = "linux")]
    #[doc(hidden)]
    #[deprecated = "moved"]
    pub fn space_of(folder: &std::path::Path) -> Option<muster_logic::host::disk_pressure::Space> {
        let (free, size) = muster_os::disk_space(folder)?;
        Some(muster_logic::host::disk_pressure::Space { free, size })
    }
}
