//! Standby copies of volumes (`x-standby`). [`muster_logic::volumes::standby`] decides where they are and when one
//! takes over.
//!
//! `rounds` keeps the copies of this host up to date, `pauses` and `serving` pause services while another host copies
//! their volumes, `copies` knows the volumes with the copies, `takeover` turns a copy into the actual volume, and
//! `promotion` does this for users.

mod promotion;
pub(crate) mod quiesce;
pub(crate) mod takeover;
pub(crate) mod task;

pub(crate) use self::promotion::advice;
pub(crate) use muster_storage::copies::name_of;
