//! Legacy moves: the plan switches to the target first, and the target then pulls the volumes one by one.
//!
//! This version never starts a legacy move. It finishes or rolls back moves interrupted by an upgrade, serves targets
//! that still run an older version, and keeps the released Rust paths working.

pub(crate) mod handover;
pub(crate) mod moves;
