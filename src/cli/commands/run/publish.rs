//! Parses `--publish` of `muster run`.

use crate::errors::CliError;
use muster_compose::{LongPort, parse_port};
use muster_model::{PortMode, Protocol, PublishedPort};

/// Parses ports such as `8080:80` or `127.0.0.1:5353:53/udp`.
///
/// # Errors
///
/// If a port is invalid, or does not name the published port.
pub(crate) fn parse_ports(all: &[String]) -> Result<Vec<PublishedPort>, CliError> {
    let mut ports = Vec::new();
    for text in all {
        let wrong = |why: &str| {
            CliError::user(format!("invalid port `{text}`: {why}"))
                .hint("use something like `8080:80` or `127.0.0.1:8080:80`")
        };
        for port in parse_port(text).map_err(|why| wrong(&why))? {
            let LongPort { host_ip, published, target, protocol } = port;
            let published = match published.parse() {
                Ok(0) | Err(_) => return Err(wrong("it must specify one port to publish")),
                Ok(published) => published,
            };
            let known = Protocol::ALL.into_iter().find(|one| one.as_str() == protocol);
            let protocol = known.ok_or_else(|| wrong("the protocol is not supported"))?;
            let host_ip = host_ip.parse().ok();
            let mode = PortMode::Ingress;
            ports.push(PublishedPort { host_ip, published, target, protocol, mode });
        }
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn published_ports_are_parsed() {
        let check = |text: &str| {
            let ports = parse_ports(&[text.to_owned()]).map_err(|error| error.to_string())?;
            let one = |port: &PublishedPort| {
                let address = port.host_ip.map(|ip| format!("{ip} ")).unwrap_or_default();
                format!("{address}{}->{}/{}", port.published, port.target, port.protocol.as_str())
            };
            Ok::<_, String>(ports.iter().map(one).collect::<Vec<_>>().join(", "))
        };
        assert_eq!(check("8080:80").as_deref(), Ok("8080->80/tcp"));
        assert_eq!(check("127.0.0.1:53:53/udp").as_deref(), Ok("127.0.0.1 53->53/udp"));
        assert_eq!(check("8000-8001:80-81").as_deref(), Ok("8000->80/tcp, 8001->81/tcp"));
        for text in ["80", "0:80", "8000-8010:80", "x:80"] {
            assert!(check(text).is_err_and(|error| error.contains("invalid port")), "{text}");
        }
    }
}
