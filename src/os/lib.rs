//! What differs between Linux, macOS and Windows for the command line: paths, files and processes. Code that only
//! agents run uses Linux directly.

pub mod path;
mod private_file;
mod stat;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;

pub use self::private_file::write_private;
pub use self::stat::Stat;
#[cfg(unix)]
pub use self::unix::*;
#[cfg(windows)]
pub use self::windows::*;

/// Whether this system can run an agent.
pub const HAS_AGENT: bool = cfg!(target_os = "linux");
