//! Where replicas may run: the scheduler, data locality, drains, spare images and project quotas.

pub mod drain;
pub(crate) mod groups;
pub mod hardware;
pub mod image_pins;
pub mod lans;
pub mod locate;
pub mod peers;
pub mod quota;
pub mod schedule;
pub mod shutdown;
pub mod spare_images;
pub mod whatif;
