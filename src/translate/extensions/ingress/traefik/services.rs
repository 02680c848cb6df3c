//! Services of Traefik: where the container of a router listens.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddrV4;

use super::super::DEFAULT_COOKIE;
use super::super::labels::{Options, is_false, is_true, objects};
use super::super::values::server;
use muster_compose::project::Service;
use muster_model::Upstream;

/// The services that routers in the same labels can use.
pub(super) struct Services<'a> {
    all: BTreeMap<String, Options<'a>>,
}

/// Where a service listens.
#[derive(Default)]
pub(super) struct Backend {
    pub(super) port: Option<u16>,
    pub(super) upstream: Upstream,
    pub(super) server: Option<SocketAddrV4>,
    pub(super) sticky: Option<String>,
    pub(super) proxy_protocol: bool,
}

impl<'a> Services<'a> {
    /// Finds the services for a protocol: `http` or `tcp`.
    pub(super) fn of(service: &'a Service, protocol: &str) -> Self {
        Self { all: objects(service, &format!("traefik.{protocol}.services.")) }
    }

    /// Returns where the service of a router listens.
    pub(super) fn backend(
        &self,
        name: Option<&str>,
        lost: &mut BTreeSet<String>,
    ) -> Result<Backend, String> {
        let none = Options::new();
        let options = match name.filter(|name| !name.is_empty()) {
            Some(name) => {
                let key = name.to_ascii_lowercase();
                let options = self.all.get(key.strip_suffix("@docker").unwrap_or(&key));
                options.ok_or_else(|| format!("its service `{name}` is not defined here"))?
            }
            None if self.all.len() > 1 => {
                return Err("it does not specify which service it uses".to_owned());
            }
            None => self.all.values().next().unwrap_or(&none),
        };
        let mut backend = Backend::default();
        for (option, value) in options {
            match option.as_str() {
                "loadbalancer.server.port" => {
                    let port = value.parse::<u16>().ok().filter(|port| *port > 0);
                    backend.port = Some(port.ok_or_else(|| format!("`{value}` is not a port"))?);
                }
                "loadbalancer.server.scheme" => {
                    backend.upstream = match value.to_ascii_lowercase().as_str() {
                        "http" => Upstream::Http,
                        "h2c" => Upstream::H2c,
                        "https" => Upstream::Https,
                        _ => return Err(format!("`{value}` is not a supported protocol")),
                    }
                }
                "loadbalancer.server.url" => {
                    let reason =
                        "the URL of its service is not the IPv4 address of another machine";
                    let (address, upstream) = server(value).ok_or(reason)?;
                    (backend.server, backend.upstream) = (Some(address), upstream);
                }
                "loadbalancer.sticky.cookie.name" => backend.sticky = Some((*value).to_owned()),
                option if option.starts_with("loadbalancer.sticky") => {
                    if !is_false(value) {
                        backend.sticky.get_or_insert_with(|| DEFAULT_COOKIE.to_owned());
                    }
                }
                option if option.starts_with("loadbalancer.proxyprotocol") => {
                    backend.proxy_protocol = !is_false(value);
                }
                // Certificates of containers are not verified.
                "loadbalancer.serverstransport" => {}
                "loadbalancer.passhostheader" if is_true(value) => {}
                option => _ = lost.insert(option.to_owned()),
            }
        }
        Ok(backend)
    }
}
