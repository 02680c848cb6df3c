//! Finds the interface for a floating address, and assigns it there.
//!
//! The address has a full-length prefix and is deprecated, so the kernel does not choose it as a source. Its limited
//! lifetime is the lease.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::TryStreamExt;
use ipnet::IpNet;
use rtnetlink::Handle;
use rtnetlink::packet_route::address::{
    AddressAttribute, AddressCacheInfo, AddressFlags, AddressHeaderFlags, AddressMessage,
};
use rtnetlink::packet_route::link::{LinkAttribute, LinkFlags};

use crate::netlink::{failed, list_addresses, with_handle};
use crate::{NetworkError, is_internal};
use muster_model::FloatingLink;

pub(super) type Mac = [u8; 6];

/// An Ethernet interface in the subnet of a floating address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) index: u32,
    pub(super) mac: Mac,
    /// The host's own address in that subnet.
    pub(super) own: IpAddr,
}

impl Interface {
    /// The same in every network namespace.
    pub(super) const LOOPBACK_INDEX: u32 = 1;
}

/// Where an address belongs on this host, and where it is.
#[derive(Debug, Default)]
pub(super) struct Location {
    pub(super) link: FloatingLink,
    pub(super) interface: Option<Interface>,
    /// Indices of the interfaces that have it.
    pub(super) assigned: Vec<u32>,
}

/// Returns true for an address as [`assign`] creates it.
pub(crate) fn is_floating(message: &AddressMessage) -> bool {
    let flags = message.header.flags;
    flags.contains(AddressHeaderFlags::Deprecated)
        && !flags.contains(AddressHeaderFlags::Permanent)
        && subnet(message).is_some_and(|net| {
            net.prefix_len() == net.max_prefix_len()
                && (net.addr().is_ipv4() || flags.contains(AddressHeaderFlags::NoDad))
        })
}

/// Returns the host's address with its prefix length.
pub(crate) fn subnet(message: &AddressMessage) -> Option<IpNet> {
    // On a point-to-point link, `Address` is the other end and `Local` ours.
    let found = message.attributes.iter().filter_map(|attribute| match attribute {
        AddressAttribute::Local(ip) => Some((0, *ip)),
        AddressAttribute::Address(ip) => Some((1, *ip)),
        _ => None,
    });
    IpNet::new(found.min()?.1, message.header.prefix_len).ok()
}

pub(super) async fn locate(address: IpAddr) -> Result<Location, NetworkError> {
    with_handle(|handle| async move {
        let (mut assigned, mut candidates, mut reserved) = (Vec::new(), Vec::new(), None);
        for message in list_addresses(&handle).await? {
            let Some(net) = subnet(&message).filter(|net| net.contains(&address)) else { continue };
            let index = message.header.index;
            if is_floating(&message) {
                assigned.push(index);
                continue;
            }
            let (name, mac) = describe(&handle, index).await?;
            reserved = reserved.or_else(|| other_use(address, net, &name));
            candidates.extend(mac.map(|mac| Interface { index, mac, own: net.addr() }));
        }
        let interface = candidates.first().copied().filter(|_| reserved.is_none());
        let link = interface.map(|interface| FloatingLink::OnLink(interface.own));
        let link = link.or(reserved.map(FloatingLink::Reserved)).unwrap_or_default();
        Ok(Location { link, interface, assigned })
    })
    .await
}

/// Returns the name of an interface, and its MAC address if it is connected to a LAN.
async fn describe(handle: &Handle, index: u32) -> Result<(String, Option<Mac>), NetworkError> {
    let links = handle.link().dump().match_ifindex(index).execute().try_collect::<Vec<_>>().await;
    let (mut name, mut mac) = (String::new(), None);
    for link in links.map_err(failed("read an interface"))? {
        let flags = link.header.flags;
        let is_connected = flags.contains(LinkFlags::LowerUp | LinkFlags::Broadcast)
            && !flags.contains(LinkFlags::NoArp);
        for attribute in link.attributes {
            match attribute {
                LinkAttribute::IfName(text) => name = text,
                LinkAttribute::Address(bytes) if is_connected => mac = bytes.try_into().ok(),
                _ => {}
            }
        }
    }
    Ok((name, mac))
}

/// Describes why an address in the subnet of an interface cannot float.
fn other_use(address: IpAddr, own: IpNet, interface: &str) -> Option<String> {
    let subnet = own.trunc();
    if address == own.addr() {
        Some(format!("it is the host's own address on `{interface}`"))
    } else if address == own.network() {
        Some(format!("it is the network address of {subnet}"))
    } else if address.is_ipv4() && address == own.broadcast() {
        Some(format!("it is the broadcast address of {subnet}"))
    } else {
        is_internal(interface)
            .then(|| format!("it is in the subnet of the internal interface `{interface}`"))
    }
}

/// Adds the address, or renews its lease.
pub(super) async fn assign(
    address: IpAddr,
    index: u32,
    lease: Duration,
) -> Result<(), NetworkError> {
    with_handle(|handle| async move {
        let mut add =
            handle.address().replace_ip(index, address, IpNet::from(address).prefix_len());
        let mut lifetimes = AddressCacheInfo::default();
        lifetimes.ifa_valid = u32::try_from(lease.as_secs()).expect("a lease is a few seconds");
        let attributes = &mut add.message_mut().attributes;
        attributes.push(AddressAttribute::CacheInfo(lifetimes));
        if address.is_ipv6() {
            // The kernel's duplicate detection would find the previous holder.
            attributes
                .push(AddressAttribute::Flags(AddressFlags::NoDad | AddressFlags::NoPrefixRoute));
        }
        add.execute().await.map_err(failed(format!("add the address `{address}`")))
    })
    .await
}

/// Removes floating addresses, selected by address and interface index.
pub(super) async fn remove(is_selected: impl Fn(IpAddr, u32) -> bool) -> Result<(), NetworkError> {
    with_handle(|handle| async move {
        for message in list_addresses(&handle).await? {
            if is_floating(&message)
                && subnet(&message).is_some_and(|net| is_selected(net.addr(), message.header.index))
            {
                handle
                    .address()
                    .del(message)
                    .execute()
                    .await
                    .map_err(failed("remove a floating address"))?;
            }
        }
        Ok(())
    })
    .await
}
