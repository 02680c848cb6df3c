//! Images and registries.

pub(crate) mod local_image;
pub(crate) mod login;
pub(crate) mod pin;
pub(crate) mod platform;
pub(crate) mod reference;
pub(crate) mod update_window;
pub(crate) mod updates;
