//! Containers on the LAN (`macvlan` and `ipvlan`). Docker gives a container one default route, but such a container
//! needs two gateways: the router for clients on other subnets, and its bridge for the cluster.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;

use ipnet::Ipv4Net;
use rtnetlink::packet_route::rule::RuleAction;
use rtnetlink::{Handle, RouteMessageBuilder, RuleMessageBuilder};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::NetworkError;
use super::netlink::{failed, with_handle};
use muster_model::LanRoutes;

const MAIN_TABLE: u32 = 254;
/// The container's routing table for replies to clients of published ports, and the priority of its rule.
const REPLY_TABLE: u32 = 7400;

/// Returns the interfaces that can be the parent of such a network. Omits those that come and go with containers.
pub fn parent_interfaces() -> BTreeSet<String> {
    let all = fs::read_dir("/sys/class/net").into_iter().flatten().flatten();
    // A port of a bridge or bond cannot be a parent.
    let all = all.filter(|entry| !entry.path().join("master").exists());
    let names = all.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name != "lo" && !name.starts_with("veth")).collect()
}

/// Routes the pool through a container's bridge, as well as replies to connections that arrived there. Everything else
/// goes through the LAN. Blocks.
///
/// # Errors
///
/// If the container has exited, or the kernel rejects a route.
pub fn set_routes(container: &LanRoutes, pool: Ipv4Net) -> Result<(), NetworkError> {
    let gateway = |is_bridge| container.gateways.iter().find(|it| pool.contains(*it) == is_bridge);
    let routes = [
        (MAIN_TABLE, pool, gateway(true)),
        (MAIN_TABLE, Ipv4Net::default(), gateway(false)),
        (REPLY_TABLE, Ipv4Net::default(), gateway(true)),
    ];
    let kernel = |cause| NetworkError::Kernel {
        action: "enter the network of a container".to_owned(),
        cause,
    };
    let enter = || -> io::Result<_> {
        let namespace = File::open(format!("/proc/{}/ns/net", container.pid))?;
        // The process id may have been reused by a program of the host.
        if fs::read_link(format!("/proc/{}/ns/net", container.pid))?
            == fs::read_link("/proc/self/ns/net")?
        {
            return Err(io::ErrorKind::NotFound.into());
        }
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        tokio::runtime::Builder::new_current_thread().enable_all().build()
    };
    let work = || {
        enter().map_err(kernel)?.block_on(with_handle(|handle| async move {
            for (table, to, gateway) in routes {
                let Some(gateway) = gateway else { continue };
                let route = RouteMessageBuilder::<Ipv4Addr>::new_static()
                    .destination_prefix(to.network(), to.prefix_len())
                    .table_id(table)
                    .gateway(*gateway);
                let added = handle.route().replace(route.build()).execute().await;
                added.map_err(failed(format!("route {to} through {gateway}")))?;
            }
            add_reply_rules(&handle, pool).await
        }))
    };
    // The namespace belongs to the thread, which must not be reused.
    std::thread::scope(|scope| scope.spawn(work).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// Published ports keep the client's address. A reply through the LAN would bypass the host, which must undo its DNAT.
async fn add_reply_rules(handle: &Handle, pool: Ipv4Net) -> Result<(), NetworkError> {
    let rule = |table, priority| {
        RuleMessageBuilder::<Ipv4Addr>::new()
            .action(RuleAction::ToTable)
            .table_id(table)
            .priority(priority)
    };
    let rules = [
        rule(MAIN_TABLE, REPLY_TABLE - 1).destination_prefix(pool.network(), pool.prefix_len()),
        rule(REPLY_TABLE, REPLY_TABLE).source_prefix(pool.network(), pool.prefix_len()),
    ];
    for rule in rules {
        match handle.rule().add(rule.build()).execute().await {
            Err(rtnetlink::Error::NetlinkError(error))
                if error.to_io().kind() == io::ErrorKind::AlreadyExists => {}
            added => added.map_err(failed("add the routing rule for replies from a container"))?,
        }
    }
    Ok(())
}
