//! Standby copies of volumes (`x-standby`). [`muster_logic::standby`] decides where they are and when one takes over.
//!
//! `rounds` keeps the copies of this host up to date, `pauses` and `serving` pause services while another host copies
//! their volumes, `copies` knows the volumes with the copies, `takeover` turns a copy into the actual volume, and
//! `promotion` does this for users.

mod age;
mod copies;
pub(super) mod pauses;
mod promotion;
pub(super) mod rounds;
pub(super) mod serving;
pub(super) mod takeover;

pub(super) use self::age::format_age;
pub(super) use self::copies::name_of;
pub(super) use self::promotion::advice;
