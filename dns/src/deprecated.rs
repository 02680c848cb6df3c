//! Names from earlier releases, so that programs which use them still compile. This crate uses none of them.

#![allow(deprecated, reason = "old names refer to each other")]

use std::net::SocketAddr;

use crate::forward::{ForwardError, ResolvConf};

#[doc(hidden)]
#[deprecated = "use `ResolvConf`"]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Upstreams {
    pub addresses: Vec<SocketAddr>,
    pub skipped: Vec<String>,
}

impl Upstreams {
    #[doc(hidden)]
    #[must_use]
    pub fn parse(text: &str) -> Self {
        Self::of(ResolvConf::parse(text))
    }

    fn of(conf: ResolvConf) -> Self {
        Self { addresses: conf.servers, skipped: conf.skipped }
    }
}

#[doc(hidden)]
#[deprecated = "use `ResolvConf::of_host`"]
pub fn host_upstreams() -> Result<Upstreams, ForwardError> {
    ResolvConf::of_host().map(Upstreams::of)
}
