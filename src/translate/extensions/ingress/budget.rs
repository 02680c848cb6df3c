//! Bounds the work for the labels of a project. A short file can multiply routers, host names and middlewares.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use serde::Serialize;

use muster_model::Matcher;
use muster_model::limits::{EXPANDED_LABELS_MAX, Footprint};

/// What compiling a regular expression counts as, in bytes.
pub(super) const REGEX_COST: u64 = 4096;

/// Counts the bytes that are read or copied while labels are expanded to routes.
#[derive(Debug, Default)]
pub(super) struct Budget(AtomicU64);

impl Budget {
    /// Counts bytes. Returns `None` once the limit is exceeded.
    pub(super) fn spend(&self, bytes: u64) -> Option<()> {
        self.0.fetch_add(bytes.min(EXPANDED_LABELS_MAX + 1), Relaxed);
        (!self.is_exceeded()).then_some(())
    }

    /// Counts a copy of a value.
    pub(super) fn spend_on(&self, value: &impl Serialize) -> Option<()> {
        self.spend(Footprint::of(value).bytes)
    }

    /// Counts the evaluation of a matcher for one host name.
    pub(super) fn spend_on_matcher(&self, matcher: &Matcher) -> Option<()> {
        self.spend(Footprint::of(matcher).bytes + REGEX_COST * matcher.n_regexes())
    }

    /// Returns true if the routes are incomplete, and must not be used.
    pub(super) fn is_exceeded(&self) -> bool {
        self.0.load(Relaxed) > EXPANDED_LABELS_MAX
    }
}
