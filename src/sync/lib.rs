//! Copies a folder to another host, and later only what has changed, as `rsync -aHAXS --inplace` does. Both sides run
//! on threads, and are connected by two byte streams. [`copy`](copy()) does the same on one host.
//!
//! The sender lists all files. The receiver skips those that its index knows to be unchanged, by size, modification
//! time, inode and ctime. It requests the content of the others, with a hash of each block it has. The sender returns
//! the other blocks. Neither side reads holes.
//!
//! A file that no longer exists is skipped. Every other error fails the copy and names the path.
//!
//! Programs can change a file through mapped memory without changing its time again. So the sender first writes all
//! changes to the disk, after which the kernel notes the time of the next one, and marks files that changed since.
//!
//! A [`Journal`] collects the changes first, so that an existing copy always has the content of one moment. A
//! [`Session`] fills it with only those files that a [`Watcher`] has seen change.
//!
//! The folder may change during the copy. The copy is only consistent after a [`Pass::Last`], for which nothing may
//! write to it.

mod attributes;
mod blocks;
mod checksum;
mod copy;
mod deprecated;
mod differences;
mod draft;
mod files;
mod index;
mod journal;
mod list;
mod mark;
mod open_beneath;
mod pass;
mod receive;
mod record;
mod reflink;
mod relative_path;
mod selection;
mod send;
mod session;
mod snapshot;
mod special;
#[cfg(test)]
mod tests;
mod watch;
mod wire;

pub use self::open_beneath::{open_beneath, path_of};
pub use crate::deprecated::*;
pub use checksum::Checksum;
pub use copy::copy;
pub use files::{empty_folder, flush, has_files, if_exists, is_docker_data};
pub use index::index_path;
pub use journal::{Journal, Summary, apply, change_copy, set_note, summary};
pub use list::SINGLE_FILE;
pub use mark::{Likeness, Mark};
pub use pass::Pass;
pub use receive::{Progress, receive};
pub use reflink::can_clone;
pub use send::{refuse, send};
pub use session::{Position, Session, record_checksums, serve};
pub use watch::Watcher;
