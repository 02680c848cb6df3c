//! Settings and sessions of the dashboard.

use super::FakeBackend;
use crate::api::Dashboard;

impl Dashboard for FakeBackend {}
