//! Sets up the device with this host's pool address, and the bridges that Docker creates for muster.

use std::io;
use std::net::{IpAddr, Ipv4Addr};

use futures_util::StreamExt;
use rtnetlink::packet_core::NetlinkPayload;
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::address::{AddressAttribute, AddressMessage};
use rtnetlink::packet_route::link::{
    InfoBridge, InfoBridgePort, InfoData, InfoPortData, LinkAttribute, LinkFlags, LinkInfo,
    LinkMessage,
};
use rtnetlink::{
    Handle, LinkBridge, LinkBridgePort, LinkDummy, LinkMessageBuilder, LinkUnspec, MulticastGroup,
};

use super::netlink::{dump, failed, list_addresses, with_handle};
use super::{BRIDGE_PREFIX, DEVICE, NetworkError, routes, sysctl};
use crate::overlay::DEVICE as TUN;

/// Device for the pool address if the kernel does not support dummy devices.
const LOOPBACK: &str = "lo";
/// Label that distinguishes our address from others on that device.
const LABEL: &str = "lo:muster";
/// Error codes for features missing in the kernel.
const NOT_SUPPORTED: [i32; 2] = [95, 93];

/// Properties of a device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) index: u32,
    pub(super) name: String,
    up: bool,
    /// The bridge that it is a port of.
    controller: Option<u32>,
    /// Whether the bridge may send a packet back to this port. `None` if it is not a bridge port.
    hairpin: Option<bool>,
    /// Whether frames on this bridge pass iptables and nftables. `None` if it is not a bridge.
    filtered: Option<bool>,
}

impl Link {
    /// Returns true if Docker created this bridge for muster.
    pub(super) fn is_bridge(&self) -> bool {
        self.name.starts_with(BRIDGE_PREFIX)
    }
}

/// Returns all devices of this host.
pub(super) async fn links(handle: &Handle) -> Result<Vec<Link>, NetworkError> {
    let messages = dump(|| handle.link().dump().execute()).await;
    Ok(messages.map_err(failed("list the devices"))?.iter().map(parse_link).collect())
}

fn parse_link(message: &LinkMessage) -> Link {
    let mut link = Link {
        index: message.header.index,
        name: String::new(),
        up: message.header.flags.contains(LinkFlags::Up),
        controller: None,
        hairpin: None,
        filtered: None,
    };
    for attribute in &message.attributes {
        match attribute {
            LinkAttribute::IfName(name) => link.name.clone_from(name),
            LinkAttribute::Controller(controller) => link.controller = Some(*controller),
            LinkAttribute::LinkInfo(infos) => {
                link.hairpin = infos.iter().find_map(hairpin);
                link.filtered = infos.iter().find_map(calls_iptables);
            }
            _ => {}
        }
    }
    link
}

fn hairpin(info: &LinkInfo) -> Option<bool> {
    let LinkInfo::PortData(InfoPortData::BridgePort(port)) = info else { return None };
    port.iter().find_map(|info| match info {
        InfoBridgePort::HairpinMode(on) => Some(*on),
        _ => None,
    })
}

fn calls_iptables(info: &LinkInfo) -> Option<bool> {
    let LinkInfo::Data(InfoData::Bridge(bridge)) = info else { return None };
    bridge.iter().find_map(|info| match info {
        InfoBridge::NfCallIpTables(on) => Some(*on),
        _ => None,
    })
}

/// Assigns `address` to our device, which is created if necessary. Returns the device's index.
pub(super) async fn ensure(
    handle: &Handle,
    links: &[Link],
    address: Ipv4Addr,
) -> Result<u32, NetworkError> {
    let device = match links.iter().find(|link| link.name == DEVICE) {
        Some(link) => link.clone(),
        None => create(handle, links).await?,
    };
    if !device.up {
        let message = LinkUnspec::new_with_ifindex(device.index).up().build();
        let set = handle.link().set(message).execute().await;
        set.map_err(failed(format!("bring `{}` up", device.name)))?;
    }
    let mut is_there = false;
    for message in managed_addresses(handle, &device).await? {
        if v4(&message) == Some(address) {
            is_there = true;
            continue;
        }
        let removed = handle.address().del(message).execute().await;
        removed.map_err(failed(format!("remove an old address from `{}`", device.name)))?;
    }
    if !is_there {
        let mut add = handle.address().add_ip(device.index, IpAddr::V4(address), 32);
        if device.name == LOOPBACK {
            add.message_mut().attributes.push(AddressAttribute::Label(LABEL.to_owned()));
        }
        add.execute().await.map_err(failed(format!("add the address `{address}`")))?;
    }
    Ok(device.index)
}

/// Creates the device. Without dummy devices, returns `lo`.
async fn create(handle: &Handle, links: &[Link]) -> Result<Link, NetworkError> {
    let loopback = links.iter().find(|link| link.name == LOOPBACK);
    // Try only once: the kernel searches for the missing module each time.
    if let Some(loopback) = loopback
        && !managed_addresses(handle, loopback).await?.is_empty()
    {
        return Ok(loopback.clone());
    }
    let result = handle.link().add(LinkDummy::new(DEVICE).up().build()).execute().await;
    let name = match result.map_err(failed(format!("create the device `{DEVICE}`"))) {
        Ok(()) => DEVICE,
        Err(NetworkError::Kernel { cause, .. }) if is_not_supported(&cause) => LOOPBACK,
        Err(error) => return Err(error),
    };
    let links = self::links(handle).await?;
    links.into_iter().find(|link| link.name == name).ok_or(NetworkError::Kernel {
        action: format!("find the device `{name}`"),
        cause: io::ErrorKind::NotFound.into(),
    })
}

fn is_not_supported(cause: &io::Error) -> bool {
    cause.raw_os_error().is_some_and(|code| NOT_SUPPORTED.contains(&code))
}

/// Returns the IPv4 addresses that we assigned to `device`.
async fn managed_addresses(
    handle: &Handle,
    device: &Link,
) -> Result<Vec<AddressMessage>, NetworkError> {
    let mut found = list_addresses(handle).await?;
    found.retain(|message| message.header.index == device.index);
    let is_ours = |message: &AddressMessage| match device.name.as_str() {
        DEVICE => true,
        _ => message.attributes.contains(&AddressAttribute::Label(LABEL.to_owned())),
    };
    Ok(found.into_iter().filter(|message| v4(message).is_some() && is_ours(message)).collect())
}

fn v4(message: &AddressMessage) -> Option<Ipv4Addr> {
    message.attributes.iter().find_map(|attribute| match attribute {
        AddressAttribute::Local(IpAddr::V4(address)) => Some(*address),
        _ => None,
    })
}

/// Configures the bridges that Docker creates for muster:
/// - Their frames pass the nftables rules, so that replies between containers on one bridge are translated back.
/// - They accept packets for containers that were received on another bridge.
/// - They send packets back to the port they came from, so that a container can reach itself through a service address.
pub(super) async fn ensure_bridges(handle: &Handle, links: &[Link]) -> Result<(), NetworkError> {
    for bridge in links.iter().filter(|link| link.is_bridge()) {
        if bridge.filtered == Some(false) {
            let message = LinkMessageBuilder::<LinkBridge>::new(&bridge.name);
            let message = message.nf_call_iptables(true).nf_call_ip6tables(true).build();
            let set = handle.link().change(message).execute().await;
            set.map_err(failed(format!("enable frame filtering on `{}`", bridge.name)))?;
        }
        sysctl::loosen_rp_filter(&bridge.name)?;
    }
    let is_ours = |controller| links.iter().any(|l| l.index == controller && l.is_bridge());
    for port in links.iter().filter(|link| link.controller.is_some_and(is_ours)) {
        if port.hairpin == Some(false) {
            let message = LinkBridgePort::new(port.index).hairpin(true).build();
            let set = handle.link().set_port(message).execute().await;
            set.map_err(failed(format!("set the bridge port `{}`", port.name)))?;
        }
    }
    Ok(())
}

/// Makes published ports reachable at 127.0.0.1 on this host.
pub(super) async fn ensure_loopback(handle: &Handle, links: &[Link]) -> Result<(), NetworkError> {
    let egress = routes::egress_devices(handle).await?;
    let is_egress = |link: &&Link| link.name == TUN || egress.contains(&link.index);
    for link in links.iter().filter(|link| link.is_bridge() || is_egress(link)) {
        sysctl::enable_route_localnet(&link.name)?;
    }
    Ok(())
}

/// Configures new bridges and ports as soon as they appear, because their containers start right afterwards. Returns
/// when the kernel sends no more notifications.
pub(super) async fn watch_bridges() -> Result<(), NetworkError> {
    let failed =
        |cause| NetworkError::Kernel { action: "watch for device changes".to_owned(), cause };
    let (connection, handle, mut messages) =
        rtnetlink::new_multicast_connection(&[MulticastGroup::Link]).map_err(failed)?;
    let ensure = || async { ensure_bridges(&handle, &links(&handle).await?).await };
    let follow = async {
        ensure().await?;
        while let Some(Ok((message, _))) = messages.next().await {
            let NetlinkPayload::InnerMessage(RouteNetlinkMessage::NewLink(message)) =
                message.payload
            else {
                continue;
            };
            let link = parse_link(&message);
            if link.filtered == Some(false) && link.is_bridge() || link.hairpin == Some(false) {
                ensure().await?;
            }
        }
        Ok(())
    };
    tokio::select! {
        result = follow => result,
        _ = connection => Ok(()),
    }
}

/// Removes our routes, our device and its address, and reverts settings of other devices.
pub(super) async fn remove() -> Result<(), NetworkError> {
    with_handle(|handle| async move {
        let links = links(&handle).await?;
        let ways_out = routes::remove(&handle).await?;
        for link in &links {
            if link.name == DEVICE || link.name == TUN {
                let deleted = handle.link().del_ifindex(link.index).execute().await;
                deleted.map_err(failed(format!("remove the device `{}`", link.name)))?;
            } else if link.name == LOOPBACK {
                for message in managed_addresses(&handle, link).await? {
                    let deleted = handle.address().del(message).execute().await;
                    deleted.map_err(failed("remove our address from `lo`"))?;
                }
            } else if link.is_bridge() || ways_out.contains(&link.index) {
                sysctl::disable_route_localnet(&link.name)?;
            }
        }
        Ok(())
    })
    .await
}
