//! The messages of BuildKit's API that muster uses, with the fields that it needs. Their numbers are those of
//! BuildKit's `.proto` files.

use std::collections::BTreeMap;

use prost::Message;

/// `moby.buildkit.v1.SolveRequest`
#[derive(Clone, PartialEq, Message)]
pub(super) struct SolveRequest {
    /// Id of the build, for [`StatusRequest`].
    #[prost(string, tag = "1")]
    pub(super) reference: String,
    #[prost(string, tag = "3")]
    pub(super) exporter: String,
    #[prost(btree_map = "string, string", tag = "4")]
    pub(super) exporter_attributes: BTreeMap<String, String>,
    #[prost(string, tag = "5")]
    pub(super) session: String,
    #[prost(string, tag = "6")]
    pub(super) frontend: String,
    #[prost(btree_map = "string, string", tag = "7")]
    pub(super) frontend_attributes: BTreeMap<String, String>,
    #[prost(message, optional, tag = "8")]
    pub(super) cache: Option<CacheOptions>,
    #[prost(string, repeated, tag = "9")]
    pub(super) entitlements: Vec<String>,
    #[prost(btree_map = "string, message", tag = "10")]
    pub(super) frontend_inputs: BTreeMap<String, Definition>,
}

/// `moby.buildkit.v1.CacheOptions`
#[derive(Clone, PartialEq, Message)]
pub(super) struct CacheOptions {
    #[prost(message, repeated, tag = "4")]
    pub(super) exports: Vec<CacheEntry>,
    #[prost(message, repeated, tag = "5")]
    pub(super) imports: Vec<CacheEntry>,
}

/// `moby.buildkit.v1.CacheOptionsEntry`
#[derive(Clone, PartialEq, Message)]
pub(super) struct CacheEntry {
    #[prost(string, tag = "1")]
    pub(super) kind: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(super) attributes: BTreeMap<String, String>,
}

/// `moby.buildkit.v1.SolveResponse`, whose content muster does not use, and other messages without fields.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Empty {}

/// `moby.buildkit.v1.StatusRequest`
#[derive(Clone, PartialEq, Message)]
pub(super) struct StatusRequest {
    #[prost(string, tag = "1")]
    pub(super) reference: String,
}

/// `pb.Definition`: a graph of operations.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Definition {
    /// Encoded [`Operation`]s.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub(super) operations: Vec<Vec<u8>>,
    /// By the digest of the operation.
    #[prost(btree_map = "string, message", tag = "2")]
    pub(super) metadata: BTreeMap<String, Metadata>,
}

/// `pb.OpMetadata`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    #[prost(btree_map = "string, string", tag = "2")]
    pub(super) description: BTreeMap<String, String>,
}

/// `pb.Op`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Operation {
    #[prost(message, repeated, tag = "1")]
    pub(super) inputs: Vec<Input>,
    #[prost(message, optional, tag = "3")]
    pub(super) source: Option<Source>,
    #[prost(message, optional, tag = "4")]
    pub(super) file: Option<FileOperation>,
}

/// `pb.Input`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Input {
    #[prost(string, tag = "1")]
    pub(super) digest: String,
    #[prost(int64, tag = "2")]
    pub(super) index: i64,
}

/// `pb.SourceOp`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Source {
    #[prost(string, tag = "1")]
    pub(super) identifier: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(super) attributes: BTreeMap<String, String>,
}

/// `pb.FileOp`
#[derive(Clone, PartialEq, Message)]
pub(super) struct FileOperation {
    #[prost(message, repeated, tag = "2")]
    pub(super) actions: Vec<FileAction>,
}

/// `pb.FileAction`
#[derive(Clone, PartialEq, Message)]
pub(super) struct FileAction {
    /// Index of the file system to change, or -1 for an empty one.
    #[prost(int64, tag = "1")]
    pub(super) input: i64,
    /// Index of the file system to copy from.
    #[prost(int64, tag = "2")]
    pub(super) secondary_input: i64,
    #[prost(int64, tag = "3")]
    pub(super) output: i64,
    #[prost(message, optional, tag = "4")]
    pub(super) copy: Option<Copy>,
}

/// `pb.FileActionCopy`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Copy {
    #[prost(string, tag = "1")]
    pub(super) source: String,
    #[prost(string, tag = "2")]
    pub(super) target: String,
    /// -1 keeps the permissions.
    #[prost(int32, tag = "4")]
    pub(super) mode: i32,
    #[prost(bool, tag = "7")]
    pub(super) unpack: bool,
    /// -1 keeps the times.
    #[prost(int64, tag = "11")]
    pub(super) timestamp: i64,
}

/// `BytesMessage` of several services.
#[derive(Clone, PartialEq, Message)]
pub(super) struct BytesMessage {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) data: bytes::Bytes,
}

/// A request that contains only an id or name: `GetSecretRequest`, `CheckAgentRequest`, `CredentialsRequest`.
#[derive(Clone, PartialEq, Message)]
pub(super) struct NameRequest {
    #[prost(string, tag = "1")]
    pub(super) name: String,
}

/// `moby.filesync.v1.CredentialsResponse`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Credentials {
    #[prost(string, tag = "1")]
    pub(super) username: String,
    #[prost(string, tag = "2")]
    pub(super) secret: String,
}

/// `grpc.health.v1.HealthCheckResponse`
#[derive(Clone, PartialEq, Message)]
pub(super) struct HealthCheckResponse {
    /// 1 means that the service is available.
    #[prost(int32, tag = "1")]
    pub(super) status: i32,
}
