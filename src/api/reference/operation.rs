//! What `endpoints!` records about a route for the reference pages.

use schemars::{Schema, SchemaGenerator};

use crate::Access;

/// Returns the schema of a type, and registers the named schemas that it refers to.
pub(crate) type SchemaFn = fn(&mut SchemaGenerator) -> Schema;

pub(crate) struct Operation {
    /// The module below `endpoints` that declares it.
    pub(crate) module: &'static str,
    pub(crate) method: &'static str,
    pub(crate) path: &'static str,
    /// A name in [`ACCESS`].
    pub(crate) access: &'static str,
    pub(crate) doc: &'static str,
    pub(crate) request: &'static [Request],
    pub(crate) response: Response,
}

/// A part of a request. docs/reference/api.md explains the formats.
pub(crate) enum Request {
    Json(SchemaFn),
    Query(SchemaFn),
    Console(SchemaFn),
    Build(SchemaFn),
    Tar,
    Frames,
}

pub(crate) enum Response {
    Json(SchemaFn),
    Stream(SchemaFn),
    Text,
    Bytes,
    Frames,
    WebSocket,
}

/// The published name of each access, and who has it.
pub(super) const ACCESS: &[(&str, &str)] = &[
    ("any", "every role. Members only get what belongs to their apps"),
    ("read", "the roles `viewer` and `operator`"),
    ("change", "the role `operator`"),
    ("viewer", "the roles `viewer` and `operator`, and members with any role in the app"),
    ("deployer", "the role `operator`, and deployers and admins of the app"),
    ("admin", "the role `operator`, and admins of the app"),
    ("own", "a person with a certificate, about that certificate"),
    ("host", "only the socket"),
    ("link", "anybody with the code of a link. Only at the dashboard's address"),
    ("session", "the holder of a session's token. Only at the dashboard's address"),
];

pub(crate) fn access_name(access: Access) -> &'static str {
    match access {
        Access::Any => "any",
        Access::Look => "read",
        Access::Change => "change",
        Access::LookApp => "viewer",
        Access::ChangeApp | Access::ChangeNamed => "deployer",
        Access::ManageApp | Access::ManageNamed => "admin",
        Access::Own => "own",
        Access::Here => "host",
    }
}
