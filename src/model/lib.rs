//! The data model of muster.
//!
//! Contains plain data without parsing of YAML, waiting, or access to Docker. The serialized form is stored on disk and
//! sent between hosts: new fields must have `#[serde(default)]`, and the meaning of a field must never change.

pub mod addresses;
mod apps;
pub mod catalog;
mod cluster;
mod containers;
pub mod cron;
pub mod hostnames;
mod images;
mod ingress;
pub mod limits;
mod monitoring;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod volumes;

mod deprecated;
mod failure;
mod ids;
mod network;
mod path;
mod rng;
mod time;
mod url;

pub use self::apps::adoption::*;
pub use self::apps::autoscale::*;
#[doc(hidden)]
pub use self::apps::command::*;
pub use self::apps::deployment::*;
#[doc(hidden)]
pub use self::apps::difference::*;
pub use self::apps::gang::*;
pub use self::apps::hold::*;
pub use self::apps::job::*;
pub use self::apps::move_backoff::*;
pub use self::apps::plan::*;
pub use self::apps::preferred_host::*;
pub use self::apps::revision::*;
pub use self::apps::rollout::*;
pub use self::apps::sealed::*;
pub use self::apps::source::*;
pub use self::apps::start_order::*;
pub use self::apps::status::*;
pub use self::apps::stored::*;
pub use self::apps::templates::*;
pub use self::apps::vertical::*;
pub use self::apps::waiting::*;
pub use self::cluster::backup::*;
pub use self::cluster::body::*;
pub use self::cluster::fleet::*;
pub use self::cluster::host::*;
pub use self::cluster::operator::*;
pub use self::cluster::project::*;
pub use self::cluster::record::*;
pub use self::cluster::store_write::*;
pub use self::cluster::version::*;
pub use self::containers::console::*;
pub use self::containers::container::*;
pub use self::containers::device::*;
pub use self::containers::device_paths::*;
pub use self::containers::docker_socket::*;
pub use self::containers::health_check::*;
pub use self::containers::hooks::*;
pub use self::containers::lan::*;
pub use self::containers::observed::*;
pub use self::containers::reload::*;
pub use self::containers::secret_references::*;
pub use self::containers::secret_variables::*;
pub use self::containers::tuning::*;
pub use self::containers::usage::*;
pub use self::images::local_image::*;
pub use self::images::login::*;
pub use self::images::pin::*;
pub use self::images::platform::*;
pub use self::images::reference::*;
pub use self::images::update_window::*;
pub use self::images::updates::*;
pub use self::ingress::certificate::*;
pub use self::ingress::proxy_rule::*;
pub use self::ingress::route::*;
pub use self::ingress::site::*;
pub use self::monitoring::alert::*;
pub use self::monitoring::log_sink::*;
pub use self::network::intent::*;
pub use self::network::ipv6::{ipv4_origin, ipv6_address, ipv6_range, ipv6_subnet};
pub use self::network::location::{Contact, Location, NEARBY, ZONE_ATTRIBUTE, ZONE_LABEL};
pub use self::network::subnets::*;
pub use self::volumes::backup_rules::*;
pub use self::volumes::backups::*;
#[doc(hidden)]
pub use self::volumes::browse::*;
pub use self::volumes::data::*;
pub use self::volumes::folder_volumes::*;
pub use self::volumes::local_data::*;
pub use self::volumes::local_volume::LocalVolume;
pub use self::volumes::managed::*;
pub use self::volumes::moves::*;
pub use self::volumes::snapshots::*;
pub use self::volumes::standby::*;
pub use self::volumes::standby_rules::*;
pub use self::volumes::sync::*;
pub use self::volumes::votes::*;
pub use failure::{Failure, VOLUME_EXISTS};
pub use ids::*;
pub use network::*;
pub use path::*;
pub use rng::Rng;
pub use time::*;
pub use url::*;

pub use crate::deprecated::model::*;
