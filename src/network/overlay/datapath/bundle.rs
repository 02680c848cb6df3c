//! Packs several IP packets into one datagram, and splits them again. Pure.
//!
//! Containers keep the MTU of Ethernet, because they also reach the internet. Only bundles can fill a jumbo frame.

/// Packets that are encrypted and sent as one, back to back.
pub(super) type Bundle<'p> = &'p [&'p [u8]];

/// Length of an IPv4 header without options, and of an IPv6 header.
const IPV4_HEADER_LEN: usize = 20;
const IPV6_HEADER_LEN: usize = 40;

/// Returns the size of a bundle in bytes.
pub(super) fn size(bundle: Bundle<'_>) -> usize {
    bundle.iter().map(|packet| packet.len()).sum()
}

/// Groups consecutive packets into bundles of up to `size_max` bytes. A larger packet is a bundle of its own.
pub(super) fn pack<'p>(mut packets: &'p [&'p [u8]], size_max: usize) -> Vec<Bundle<'p>> {
    let mut bundles = Vec::with_capacity(packets.len());
    while !packets.is_empty() {
        let mut total = 0;
        let fitting = packets.iter().take_while(|packet| {
            total += packet.len();
            total <= size_max
        });
        let (bundle, rest) = packets.split_at(fitting.count().max(1));
        bundles.push(bundle);
        packets = rest;
    }
    bundles
}

/// Splits the content of a datagram by the lengths in its IP headers. The rest after an invalid header stays in one
/// piece, and is checked like any packet.
pub(super) fn unpack(mut content: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let split = stated_length(content).and_then(|length| content.split_at_checked(length));
        let (packet, rest) = split.unwrap_or((content, &[]));
        content = rest;
        (!packet.is_empty()).then_some(packet)
    })
}

fn stated_length(packet: &[u8]) -> Option<usize> {
    let field =
        |at: usize| Some(usize::from(u16::from_be_bytes(*packet.get(at..)?.first_chunk()?)));
    match packet.first()? >> 4 {
        4 => field(2).filter(|length| *length >= IPV4_HEADER_LEN),
        6 => Some(IPV6_HEADER_LEN + field(4)?),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ipv4(length: u16) -> Vec<u8> {
        let mut packet = vec![0x45; length.into()];
        packet[2..4].copy_from_slice(&length.to_be_bytes());
        packet
    }

    fn ipv6(payload: u16) -> Vec<u8> {
        let mut packet = vec![0x60; IPV6_HEADER_LEN + usize::from(payload)];
        packet[4..6].copy_from_slice(&payload.to_be_bytes());
        packet
    }

    #[track_caller]
    fn check_pack(lengths: &[u16], size_max: usize, expected: &[usize]) {
        let packets: Vec<_> = lengths.iter().copied().map(ipv4).collect();
        let packets: Vec<_> = packets.iter().map(Vec::as_slice).collect();
        let bundles = pack(&packets, size_max);
        assert_eq!(bundles.iter().copied().map(size).collect::<Vec<_>>(), expected);
        assert_eq!(bundles.concat(), packets);
    }

    #[test]
    fn bundles_are_filled_in_order_up_to_the_limit() {
        check_pack(&[1500; 5], 6000, &[6000, 1500]);
        check_pack(&[1500; 4], 5999, &[4500, 1500]);
        check_pack(&[52, 7000, 52, 52], 6000, &[52, 7000, 104]);
        check_pack(&[52, 52], 0, &[52, 52]);
        check_pack(&[], 6000, &[]);
    }

    #[test]
    fn bundle_splits_into_its_packets() {
        let packets = [ipv4(1500), ipv6(0), ipv4(20), ipv6(1460)];
        assert_eq!(unpack(&packets.concat()).collect::<Vec<_>>(), packets);
    }

    #[test]
    fn rest_after_an_invalid_header_stays_whole() {
        let truncated = ipv4(100)[..60].to_vec();
        for rest in [vec![0], vec![0x45, 0, 0, 0, 9], vec![0x60, 0], truncated] {
            let packets = [ipv4(20), rest];
            assert_eq!(unpack(&packets.concat()).collect::<Vec<_>>(), packets);
        }
    }
}
