//! Notifications from the kernel that its network configuration has changed. Their content is not read.

use std::future::poll_fn;
use std::io;
use std::task::Poll;
use std::time::Duration;

use nix::libc::{
    NETLINK_NETFILTER, NETLINK_ROUTE, NFNLGRP_NFTABLES, RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV4_NETCONF,
    RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV4_RULE, RTNLGRP_IPV6_IFADDR, RTNLGRP_IPV6_NETCONF,
    RTNLGRP_IPV6_ROUTE, RTNLGRP_IPV6_RULE, RTNLGRP_LINK,
};
use rtnetlink::sys::{AsyncSocket, TokioSocket};

use muster_runtime::timers::tick;

const ADDRESSES: [u32; 4] =
    [RTNLGRP_IPV4_IFADDR, RTNLGRP_IPV6_IFADDR, RTNLGRP_IPV4_ROUTE, RTNLGRP_IPV6_ROUTE];
const SETTINGS: [u32; 5] = [
    RTNLGRP_LINK,
    RTNLGRP_IPV4_RULE,
    RTNLGRP_IPV6_RULE,
    RTNLGRP_IPV4_NETCONF,
    RTNLGRP_IPV6_NETCONF,
];
/// Without a subscription, a change is assumed at this interval.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A subscription.
pub struct KernelEvents(Vec<TokioSocket>);

impl KernelEvents {
    /// Subscribes to addresses and routes.
    pub fn addresses() -> Self {
        Self::subscribe(&[(NETLINK_ROUTE, &ADDRESSES)])
    }

    /// Also subscribes to devices, their settings, routing rules and nftables.
    pub(crate) fn all() -> Self {
        let routing = [&ADDRESSES[..], &SETTINGS].concat();
        Self::subscribe(&[
            (NETLINK_ROUTE, &routing),
            (NETLINK_NETFILTER, &[NFNLGRP_NFTABLES as u32]),
        ])
    }

    fn subscribe(protocols: &[(i32, &[u32])]) -> Self {
        let open = |(protocol, groups): &(i32, &[u32])| {
            let subscribed = TokioSocket::new(*protocol)?;
            let socket = subscribed.socket_ref();
            socket.bind_auto()?;
            // A full queue says all that matters.
            socket.set_no_enobufs(true)?;
            groups.iter().try_for_each(|group| socket.add_membership(*group))?;
            Ok(subscribed)
        };
        let sockets = protocols.iter().map(open).collect::<io::Result<_>>();
        Self(
            sockets
                .inspect_err(|error| tracing::debug!(%error, "polling for network changes"))
                .unwrap_or_default(),
        )
    }

    /// Completes if something has changed since it last completed. Cancel-safe.
    pub async fn changed(&mut self) {
        if self.0.is_empty() {
            return tick(POLL_INTERVAL).await;
        }
        poll_fn(|cx| {
            let mut result = Poll::Pending;
            for socket in &self.0 {
                while let Poll::Ready(Ok(_)) = socket.poll_recv(cx, &mut [0]) {
                    result = Poll::Ready(());
                }
            }
            result
        })
        .await;
    }
}
