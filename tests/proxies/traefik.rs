//! The real Traefik. Its Docker provider reads the labels from a stand-in for the Docker API.

use std::io::Write;
use std::net::TcpStream;
use std::process::Command;
use std::sync::{Arc, Mutex};

use muster::logic::Rng;
use serde_json::{Value, json};

use crate::backends::Backends;
use crate::http::{Request, respond, serve, target};
use crate::process::{Process, free_addresses, listen};
use crate::skip::skip;
use crate::{Labels, Listeners, Peer, traefik_labels};

const PACKAGE: &str = "traefik=3.7.1";
/// Status of Traefik's service `noop@internal`.
const NOOP_STATUS: u16 = 418;

pub(crate) struct Traefik {
    listeners: Listeners,
    docker: Arc<Mutex<Docker>>,
    n_configurations: u32,
    process: Process,
}

#[derive(Default)]
struct Docker {
    containers: Labels,
    /// Connections that wait for events.
    subscribers: Vec<TcpStream>,
}

impl Traefik {
    pub(crate) fn start() -> Option<Self> {
        let fetch = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/lab/fetch.sh");
        let folder =
            String::from_utf8(Command::new(fetch).arg(PACKAGE).output().unwrap().stdout).unwrap();
        if folder.is_empty() {
            skip("Traefik is missing; install micromamba, which fetches it");
            return None;
        }
        let (docker, (listener, api)) = (Arc::<Mutex<Docker>>::default(), listen());
        let shared = Arc::clone(&docker);
        serve(listener, move |head, stream| shared.lock().unwrap().answer(target(head), stream));
        let [http, https, internal] = free_addresses(1);
        let mut process =
            Process::start(Command::new(format!("{}/traefik", folder.trim())).args([
                "--global.checknewversion=false",
                "--log.level=FATAL",
                "--providers.providersthrottleduration=1ms",
                &format!("--providers.docker.endpoint=tcp://{api}"),
                &format!("--entrypoints.web.address={http}"),
                &format!("--entrypoints.websecure.address={https}"),
                "--entrypoints.websecure.http.tls=true",
                &format!("--entrypoints.internal.address={internal}"),
            ]));
        process.wait_until("Traefik watched Docker", || {
            !docker.lock().unwrap().subscribers.is_empty()
        });
        let listeners = Listeners { http, https: Some(https) };
        Some(Self { listeners, docker, n_configurations: 0, process })
    }
}

impl Peer for Traefik {
    fn generate(rng: &mut Rng, backends: &Backends) -> Labels {
        traefik_labels::generate(rng, backends)
    }

    fn apply(&mut self, labels: &Labels) -> Listeners {
        self.n_configurations += 1;
        // A router that only this configuration has shows when it applies.
        let host = format!("configuration-{}.invalid", self.n_configurations);
        let marker = [
            ("routers.marker.rule", format!("Host(`{host}`)")),
            ("routers.marker.priority", "100000".to_owned()),
            ("routers.marker.service", "noop@internal".to_owned()),
            ("services.marker.loadbalancer.server.port", "1".to_owned()),
        ];
        let marker = marker.map(|(key, value)| (format!("traefik.http.{key}"), value));
        let mut containers = labels.clone();
        containers.insert("marker", marker.into());
        self.docker.lock().unwrap().replace(containers);
        let (listeners, request) = (self.listeners, Request::get(&host));
        for request in [request.clone(), Request { is_secure: true, ..request }] {
            self.process.wait_until("Traefik applied the labels", || {
                request.try_send(listeners, "").is_ok_and(|response| response.status == NOOP_STATUS)
            });
        }
        listeners
    }
}

impl Docker {
    fn replace(&mut self, containers: Labels) {
        self.containers = containers;
        let event = json!({"Type": "container", "Action": "start"});
        self.subscribers.retain_mut(|stream| writeln!(stream, "{event}").is_ok());
    }

    fn answer(&mut self, target: &str, mut stream: TcpStream) {
        let segments: Vec<&str> = target.split('?').next().unwrap().split('/').collect();
        let body = match segments[..] {
            [.., "_ping"] => return respond(stream, 200, "Api-Version: 1.44\r\n", ""),
            [.., "events"] => {
                stream.write_all(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n").unwrap();
                return self.subscribers.push(stream);
            }
            [.., "containers", "json"] => {
                self.containers.keys().map(|id| json!({"Id": id})).collect()
            }
            [.., "containers", id, "json"] => self.inspect(id),
            _ => json!({"Version": "28.0.0", "ApiVersion": "1.44"}),
        };
        respond(stream, 200, "Content-Type: application/json\r\n", &body.to_string());
    }

    fn inspect(&self, id: &str) -> Value {
        json!({
            "Id": id,
            "Name": id,
            "State": {"Running": true, "Status": "running"},
            "Config": {"Labels": self.containers.get(id)},
            "HostConfig": {"NetworkMode": "bridge"},
            "NetworkSettings": {"Networks": {"bridge": {"IPAddress": "127.0.0.1"}}},
        })
    }
}
