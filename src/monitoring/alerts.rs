//! Checks thresholds, formats alerts and delivers them to channels.

mod markup;
pub mod message;
pub mod send;
pub mod thresholds;
