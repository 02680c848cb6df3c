//! Subject fields of certificates.

use muster_model::{HostId, Role, sha256_hex};

/// `OU` of a member's certificate, which is required for `muster/1`. Operator certificates have their role there.
pub(super) const ROLE_MEMBER: &str = "member";
/// Attribute for the name of an operator: `name` of X.520.
pub(super) const NAME_OID: &[u64] = &[2, 5, 4, 41];

/// Returns the `OU` of a person's certificate. Older agents reject a value that they do not know.
pub(super) fn unit_of(role: Role) -> &'static str {
    match role {
        // Not the name of the role: every version treats a certificate with [`ROLE_MEMBER`] as that of a host.
        Role::Member => "project-member",
        Role::Viewer => "viewer",
        Role::Operator => "operator",
    }
}

/// Returns the id of the host with this SubjectPublicKeyInfo.
pub(super) fn host_id_from_spki(info: &[u8]) -> HostId {
    HostId::new(&sha256_hex(info)[..16])
}
