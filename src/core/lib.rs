//! Shared by all parts of muster: the data model, and the decisions based on it. Performs no I/O and reads no clock.

pub mod logic;
pub mod model;

mod deprecated;
