//! Resource usage over the last day.

use super::FakeBackend;
use crate::api::Trends;

impl Trends for FakeBackend {}
