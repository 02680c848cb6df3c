//! Decisions about the history of an app: the revision that a submit creates ([`next`]), how two revisions differ
//! ([`compare`]), and which one a [`rollback`] restores.

pub mod compare;
pub mod next;
pub mod rollback;
