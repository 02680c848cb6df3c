//! Watched files: [`observer`] reports that some have changed, [`tree`] finds out which, and [`rules`] decides what to
//! do about it.

pub mod observer;
pub mod rules;
pub mod tree;
