//! Checks every protocol with every role of a certificate.

use super::*;
use muster_model::Role;

fn bearer(role: BearerRole) -> Bearer {
    Bearer { id: "00000000000000aa".into(), public_key: [7; 32], role }
}

#[test]
fn each_protocol_accepts_exactly_one_certificate_kind() {
    let operator = |role| Some(bearer(BearerRole::Operator { role, name: "anna".to_owned() }));
    let bearers =
        [None, Some(bearer(BearerRole::Member)), operator(Role::Viewer), operator(Role::Operator)];
    let protocols = [
        None,
        Some(ALPN_MEMBER),
        Some(ALPN_API),
        Some(ALPN_JOIN),
        Some(ALPN_TUNNEL),
        Some(ALPN_DATAGRAMS),
        Some(&b"muster/2"[..]),
        Some(&b""[..]),
    ];
    for alpn in protocols {
        for bearer in bearers.clone() {
            let spoken = protocol(alpn, bearer.clone());
            let expected = match (alpn, &bearer) {
                (Some(ALPN_JOIN), _) => Some(Protocol::Join),
                (Some(ALPN_MEMBER), Some(one)) if one.role == BearerRole::Member => {
                    Some(Protocol::Member(one.id.clone()))
                }
                (Some(ALPN_TUNNEL | ALPN_DATAGRAMS), Some(one))
                    if one.role == BearerRole::Member =>
                {
                    Some(Protocol::Tunnel(one.id.clone()))
                }
                (Some(ALPN_API), Some(one)) if one.role != BearerRole::Member => {
                    Some(Protocol::Api(one.clone()))
                }
                _ => None,
            };
            assert_eq!(spoken, expected, "{alpn:?} {bearer:?}");
        }
    }
}
