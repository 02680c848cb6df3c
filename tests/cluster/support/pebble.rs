//! A CA for tests, Debian's `pebble`, and a DNS server whose records are files. Both are on loopback.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use muster_dns::hickory_proto::op::Message;
use muster_dns::hickory_proto::rr::rdata::{A, TXT};
use muster_dns::hickory_proto::rr::{RData, Record, RecordType};

/// A generous timeout that only ends hung tests.
const DEADLINE: Duration = Duration::from_secs(30);

/// A running `pebble`.
pub(crate) struct Pebble {
    child: Child,
    address: SocketAddr,
    /// The certificate that verifies its server, in PEM.
    pub(crate) ca: String,
    _folder: tempfile::TempDir,
}

/// What it checks.
#[derive(Default)]
pub(crate) struct Checks {
    /// Port for HTTP-01.
    pub(crate) http: u16,
    /// Port for TLS-ALPN-01.
    pub(crate) tls: u16,
    /// DNS server with the names of the sites.
    pub(crate) dns: Option<SocketAddr>,
    /// Id and key of the only external account.
    pub(crate) external: Option<(&'static str, &'static str)>,
}

impl Pebble {
    /// Starts it on a free port.
    pub(crate) fn start(checks: &Checks) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let names = vec!["127.0.0.1".to_owned()];
        let certified = rcgen::generate_simple_self_signed(names).unwrap();
        let (file, ca) = (|name: &str| folder.path().join(name), certified.cert.pem());
        std::fs::write(file("cert.pem"), &ca).unwrap();
        std::fs::write(file("key.pem"), certified.signing_key.serialize_pem()).unwrap();
        let start = Instant::now();
        loop {
            // Another program may take the port first, and then `pebble` ends.
            let free = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            std::fs::write(file("config.json"), config(folder.path(), free, checks)).unwrap();
            let mut child = run(&file("config.json"), checks);
            while child.try_wait().unwrap().is_none() {
                if TcpStream::connect(free).is_ok() {
                    return Self { child, address: free, ca, _folder: folder };
                }
                assert!(start.elapsed() < DEADLINE, "`pebble` does not start");
                std::thread::park_timeout(Duration::from_millis(10));
            }
            assert!(start.elapsed() < DEADLINE, "`pebble` ended with an error");
        }
    }

    /// The URL of its directory.
    pub(crate) fn directory(&self) -> String {
        format!("https://{}/dir", self.address)
    }
}

impl Drop for Pebble {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn config(folder: &Path, listen: SocketAddr, checks: &Checks) -> String {
    let keys: BTreeMap<&str, &str> = checks.external.into_iter().collect();
    let config = serde_json::json!({"pebble": {
        "listenAddress": listen.to_string(),
        "managementListenAddress": "",
        "certificate": folder.join("cert.pem"),
        "privateKey": folder.join("key.pem"),
        "httpPort": checks.http,
        "tlsPort": checks.tls,
        "ocspResponderURL": "",
        "externalAccountBindingRequired": checks.external.is_some(),
        "externalAccountMACKeys": keys,
    }});
    config.to_string()
}

fn run(config: &Path, checks: &Checks) -> Child {
    let mut command = Command::new("pebble");
    command.arg("-config").arg(config).arg("-strict");
    if let Some(dns) = checks.dns {
        command.args(["-dnsserver", &dns.to_string()]);
    }
    let variables = [
        ("PEBBLE_VA_NOSLEEP", "1"),
        ("PEBBLE_VA_ALWAYS_VALID", "0"),
        ("PEBBLE_WFE_NONCEREJECT", "0"),
        ("PEBBLE_AUTHZREUSE", "0"),
    ];
    let started = command.envs(variables).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    started.expect("`pebble` is installed; `make setup` does that")
}

/// Starts a DNS server. Every name resolves to `site`, and has a TXT record if `folder` has a file of that name.
pub(crate) fn serve_names(site: Ipv4Addr, folder: &Path) -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let folder = folder.to_owned();
    // It ends with the process.
    std::thread::spawn(move || {
        let mut buffer = [0; 4096];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let Ok(request) = Message::from_vec(&buffer[..length]) else { continue };
            let mut answer = Message::response(request.metadata.id, request.metadata.op_code);
            answer.metadata.recursion_available = true;
            for query in &request.queries {
                answer.add_query(query.clone());
                let name = query.name().to_ascii().trim_end_matches('.').to_ascii_lowercase();
                let data = match query.query_type() {
                    RecordType::A => Some(RData::A(A(site))),
                    RecordType::TXT => {
                        std::fs::read_to_string(folder.join(name)).ok().map(|text| {
                            RData::TXT(TXT::try_from(text.trim().to_owned()).expect("it is short"))
                        })
                    }
                    _ => None,
                };
                let record = |data| Record::from_rdata(query.name().clone(), 0, data);
                answer.answers.extend(data.map(record));
            }
            // The client may be gone.
            let _ = socket.send_to(&answer.to_vec().unwrap(), from);
        }
    });
    address
}
