//! Autoscaling in a cluster: `readings` provides the metrics for a [`Scaler`], [`vertical`] sets the limits of replicas,
//! and [`hosts`] adds and removes machines. The plan contains the results.

pub mod hosts;
mod readings;
pub mod vertical;

pub use self::readings::{Basis, is_awaited, peaks, readings, rounded, serving};
pub(super) use self::readings::{live_reports, peaks_of, service_replicas};
pub use crate::deprecated::autoscale::*;
pub use muster_scaling::{
    Reading, Scaler, advise, aim, amount, describe_reading, describe_target, recommender, scaler,
    with_rules,
};

/// Turns the counters of containers into rates.
pub mod usage {
    pub use crate::deprecated::usage::*;
    pub use muster_scaling::usage::*;
}
