//! The real Caddy. No distribution packages caddy-docker-proxy, so this file writes the Caddyfile for the labels.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use muster::logic::Rng;
use tempfile::TempDir;

use crate::backends::Backends;
use crate::http::Request;
use crate::process::{Process, free_addresses};
use crate::{Labels, Listeners, Peer, caddy_labels};

pub(crate) struct Caddy {
    admin: SocketAddr,
    _process: Process,
    _home: TempDir,
}

/// Directives by their order, name and arguments. Equal ones of different services are merged.
#[derive(Default)]
struct Block(BTreeMap<(u32, Vec<String>), Block>);

impl Caddy {
    pub(crate) fn start() -> Self {
        let version = Command::new("caddy").arg("version").output();
        assert!(version.is_ok(), "`caddy` is missing; run `make setup`");
        let (home, [admin]) = (tempfile::tempdir().unwrap(), free_addresses(2));
        let file = home.path().join("Caddyfile");
        std::fs::write(&file, format!("{{\nadmin {admin}\n}}\n")).unwrap();
        let mut command = Command::new("caddy");
        command.arg("run").arg("--config").arg(file).stderr(Stdio::null());
        for variable in ["HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME"] {
            command.env(variable, home.path());
        }
        let mut process = Process::start(&mut command);
        process.wait_until("Caddy listened", || std::net::TcpStream::connect(admin).is_ok());
        Self { admin, _process: process, _home: home }
    }
}

impl Peer for Caddy {
    fn generate(rng: &mut Rng, backends: &Backends) -> Labels {
        caddy_labels::generate(rng, backends)
    }

    /// Each configuration has new ports, because the previous one may still accept connections for a moment.
    fn apply(&mut self, labels: &Labels) -> Listeners {
        let [http, admin] = free_addresses(2);
        let mut sites = Block::default();
        for labels in labels.values() {
            sites.add(labels);
        }
        let (ip, port) = (http.ip(), http.port());
        let options = format!("admin {admin}\nhttp_port {port}\ndefault_bind {ip}\nauto_https off");
        let file = format!("{{\n{options}\n}}\n{}", sites.text());
        let request = Request {
            method: "POST",
            path: "/load".to_owned(),
            headers: vec!["Content-Type: text/caddyfile"],
            ..Request::get(&self.admin.to_string())
        };
        let response =
            request.try_send(Listeners { http: self.admin, https: None }, &file).unwrap();
        assert!(
            response.status == 200 && !response.text.contains("\"error\""),
            "{file}\n{}",
            response.text
        );
        self.admin = admin;
        Listeners { http, https: None }
    }
}

impl Block {
    /// Adds the labels of one service.
    fn add(&mut self, labels: &BTreeMap<String, String>) {
        for key in labels.keys() {
            let (mut block, mut path) = (&mut *self, Vec::new());
            for part in key.split('.') {
                path.push(part);
                let arguments = labels.get(&path.join(".")).map_or("", String::as_str);
                let arguments = arguments.replace("{{upstreams ", "127.0.0.1:").replace("}}", "");
                let (order, name) = split_key(part);
                let name = (path.len() > 1).then_some(name);
                let words = name.into_iter().chain(arguments.split_whitespace()).map(str::to_owned);
                block = block.0.entry((order, words.collect())).or_default();
            }
        }
    }

    fn text(&self) -> String {
        let line = |((_, words), block): (&(u32, Vec<String>), &Self)| match block.0.is_empty() {
            true => format!("{}\n", words.join(" ")),
            false => format!("{} {{\n{}}}\n", words.join(" "), block.text()),
        };
        self.0.iter().map(line).collect()
    }
}

/// Returns the order and the name in a key such as `1_handle` or `handle_1`.
fn split_key(key: &str) -> (u32, &str) {
    let ordered = key.split_once('_').and_then(|(order, name)| Some((order.parse().ok()?, name)));
    let (order, name) = ordered.unwrap_or((u32::MAX, key));
    let numbered = name.rsplit_once('_').filter(|(_, number)| number.parse::<u32>().is_ok());
    (order, numbered.map_or(name, |(name, _)| name))
}
