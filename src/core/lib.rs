//! The model and the logic, under the paths that programs for earlier releases use.

pub use muster_logic as logic;
pub use muster_model as model;
