//! The data on one host: Docker volumes and managed folders behind one interface, and the copies that are made of
//! them. Knows no other host, and makes no decisions.

pub mod aside;
pub mod copies;
mod disk;
pub mod files;
pub mod folders;
pub mod graft;
mod identity;
pub mod inspect;
mod known_data;
pub mod logs;
pub mod mounts;
pub mod pauses;
pub mod restic_memory;
pub mod size;
pub mod start_gate;
mod storage;
mod swaps;
pub mod temporary;
mod verify;

pub use self::disk::{blocking, content, rename, space_of, write_failure};
pub use self::identity::Absence;
pub use self::storage::{Storage, StorageError, find, plain_folder, unverified_folder};
pub use self::verify::Occasion;
