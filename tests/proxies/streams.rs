//! gRPC, WebSockets and server-sent events through the ingress, with real libraries at their defaults (`streams.py`).

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::json;

use crate::ingress::Ingress;
use crate::setting;
use crate::skip::skip;

const PACKAGES: [&str; 5] = ["grpcio=1", "websockets", "sse-starlette", "uvicorn", "httpx-sse"];
/// How long the streams stay quiet. `make proxies` outlasts the pings and timeouts of all parties.
const QUIET_SECONDS_DEFAULT: u64 = 0;

#[test]
fn streams_survive_silence_and_end_with_their_server() {
    let file = |name| format!("{}/tests/{name}", env!("CARGO_MANIFEST_DIR"));
    let folder = Command::new(file("lab/fetch.sh")).args(PACKAGES).output().unwrap().stdout;
    let folder = String::from_utf8(folder).unwrap();
    if folder.is_empty() {
        return skip("grpcio is missing; install micromamba, which fetches it");
    }
    let mut ingress = Ingress::start();
    let directory = ingress.folder.path().to_owned();
    let python = |role| {
        let mut command = Command::new(format!("{}/python", folder.trim()));
        command.args(["-B", &file("proxies/streams.py"), role]).current_dir(&directory);
        command
    };
    // The server ends with its input.
    let mut server = python("serve").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    let line = BufReader::new(server.stdout.take().unwrap()).lines().next().unwrap().unwrap();
    let [grpc, secure_grpc, web]: [u16; 3] = serde_json::from_str(&line).unwrap();
    let sites = json!([
        {"host": "a.test", "path": "/Plain", "port": grpc},
        {"host": "a.test", "path": "/Secure", "port": secure_grpc, "protocol": "https"},
        {"host": "a.test", "port": web, "compress": true},
        {"host": "b.test", "path": "/Plain", "port": grpc, "protocol": "h2c", "tls": false},
        {"host": "b.test", "port": web, "protocol": "h2c", "tls": false},
    ]);
    ingress.serve(&json!({"server": {"image": "python", "x-ingress": sites}}));
    let ports =
        [ingress.listeners.http, ingress.listeners.https.unwrap()].map(|at| at.port().to_string());
    let quiet = setting("MUSTER_PROXIES_QUIET", QUIET_SECONDS_DEFAULT);
    let status =
        python("check").args(ports).arg(quiet.to_string()).arg(server.id().to_string()).status();
    server.wait().unwrap();
    assert!(status.unwrap().success());
}
