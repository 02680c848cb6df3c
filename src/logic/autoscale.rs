//! Autoscaling. [`usage`] turns the counters of containers into rates, and `readings` collects them for a [`Scaler`],
//! which decides the number of replicas. [`recommender`] turns peaks into limits, which [`vertical`] applies. [`hosts`]
//! adds and removes machines. The plan contains the results.

mod horizontal;
pub mod hosts;
mod provider;
mod readings;
mod recommendation;
pub mod recommender;
mod sizer;
#[cfg(test)]
mod testing;
pub mod usage;
pub mod vertical;
mod window;

pub use self::horizontal::{Scaler, scaler, with_rules};
pub use self::readings::{Basis, is_awaited, peaks, readings, rounded, serving};
pub(super) use self::readings::{live_reports, peaks_of, service_replicas};
pub use self::recommendation::{Reading, advise, aim, amount, describe_reading, describe_target};
pub use crate::deprecated::autoscale::*;
