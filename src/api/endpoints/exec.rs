//! Interactive sessions: commands, forwarded ports and file copies. [`crate::console`] has their frames, in which files
//! are sent as a tar stream.

use std::io;
use std::time::Duration;

use futures_util::StreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame as Piece;
use hyper::{Method, Request};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::client::{CLUSTER_TIMEOUT, Client, ClientError, pieces};
use crate::console::{CONSOLE_HEADER, decode_frames, to_header};
use crate::{
    ApiError, AttachRequest, ExecRequest, FillVolume, ForwardRequest, Frame, Frames, Principal,
};
use muster_docker::BoxStream;
use muster_model::{AppName, PathStat, ServiceName};

/// Maximum length of a path on Linux, in bytes.
pub const PATH_MAX: usize = 4096;

endpoints! {
    /// API for interactive programs. `input` is the user's input. If it ends without [`Frame::InputEnd`], the user has
    /// disconnected.
    pub trait Consoles {
        /// Runs a command in a running container of a service on any host. Returns once the command has started.
        fn exec(principal: &Principal, request: ExecRequest, input: Frames) -> Frames {
            POST "/v1/exec", ChangeNamed, timeout: CLUSTER_TIMEOUT;
        }
        /// Attaches to a run that has started. Fails with `not_found` if this is no longer possible.
        fn attach(principal: &Principal, request: AttachRequest, input: Frames) -> Frames {
            POST "/v1/attach", ChangeNamed, timeout: CLUSTER_TIMEOUT;
        }
        /// Opens a session that forwards connections to a replica of a service, with the protocol of [`crate::tunnel`].
        fn forward(principal: &Principal, request: ForwardRequest, input: Frames) -> Frames {
            /// Forwards connections to ports of a replica.
            POST "/v1/forward", ChangeNamed, timeout: CLUSTER_TIMEOUT;
        }
        /// Creates a volume from the tar stream in the input, unless the host has one with this name.
        fn fill(principal: &Principal, request: FillVolume, input: Frames) -> Frames {
            POST "/v1/volumes/fill", ChangeNamed, timeout: CLUSTER_TIMEOUT;
        }
        /// Copies files from or to a container of a service, running or stopped. The input has the files to write.
        fn copy(principal: &Principal, request: CopyRequest, input: Frames) -> Frames {
            POST "/v1/copy", ChangeNamed, timeout: CLUSTER_TIMEOUT;
        }
    }
}

/// One step of `muster cp`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyRequest {
    /// App name.
    pub app: AppName,
    /// Name of the service, or of its one-off runs.
    pub service: ServiceName,
    /// Number of the replica. By default, it is chosen as in [`ExecRequest`], or among stopped
    /// replicas if none is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u32>,
    /// The operation.
    pub step: CopyStep,
}

/// An operation on the files of a container. Paths are absolute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum CopyStep {
    /// Inspects a path. The output is a [`StatResponse`] as JSON.
    Look {
        /// The path.
        path: String,
    },
    /// Reads a path. The output is that of [`Engine::read_path`](muster_docker::Engine::read_path).
    Read {
        /// The path.
        path: String,
    },
    /// Extracts the input like [`Engine::write_folder`](muster_docker::Engine::write_folder).
    Write {
        /// An existing folder.
        folder: String,
    },
}

impl CopyStep {
    /// Returns the path of the operation.
    pub fn path(&self) -> &str {
        match self {
            Self::Look { path } | Self::Read { path } => path,
            Self::Write { folder } => folder,
        }
    }

    /// # Errors
    ///
    /// If the path is invalid.
    pub fn check(&self) -> Result<(), ApiError> {
        let path = self.path();
        if path.len() > PATH_MAX {
            return Err(ApiError::user(format!("the path is longer than {PATH_MAX} bytes")));
        }
        if !path.starts_with('/') || path.contains('\0') {
            return Err(ApiError::user(format!("`{path}` is not an absolute path")));
        }
        Ok(())
    }
}

/// Response to [`CopyStep::Look`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatResponse {
    /// The number of the replica.
    pub index: u32,
    /// Name of its host.
    pub host: String,
    /// Information about the path, or `None` if it does not exist.
    #[serde(default)]
    pub found: Option<PathStat>,
}

impl Client {
    async fn open(
        &self,
        path: &str,
        query: &impl Serialize,
        input: BoxStream<Frame>,
        limit: Duration,
    ) -> Result<Frames, ClientError> {
        let header = to_header(query).map_err(ClientError::Refused)?;
        let input_body = input.map(|frame| Ok::<_, io::Error>(Piece::data(frame.encode())));
        let request = Request::builder()
            .method(Method::POST)
            .uri(path)
            .header(CONSOLE_HEADER, header)
            .body(BodyExt::boxed_unsync(StreamBody::new(input_body)))
            .expect("base64 is valid in a header");
        // The response headers arrive once the program has started.
        let response = self.send(request, Some(limit)).await?;
        Ok(decode_frames(pieces(response)))
    }
}
