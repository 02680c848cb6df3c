//! Generates labels for caddy-docker-proxy: nested blocks with matchers, guards, and directives that muster lacks.

use std::collections::BTreeMap;

use muster::logic::Rng;

use crate::backends::{Backends, HASH};
use crate::{Choose, Labels};

const SITES: [&str; 5] =
    ["http://a.test", "http://a.test", "http://b.test", "http://*.w.test", "http://x.w.test"];
/// No two have the same length, with or without `*`: releases of Caddy differ in how they order those.
const PATHS: [&str; 5] = ["/api*", "/Admin/*", "/login.php", "/api/admin/x*", "/administrator/*"];
const PREFIXES: [&str; 2] = ["/api*", "/Admin/*"];
/// Named matchers with their definitions.
const NAMED: [(&str, &[(&str, &str)]); 8] = [
    ("@paths", &[("", "path /admin* /LOGIN")]),
    ("@suffixes", &[("", "path *.php /*/admin */v1/*")]),
    ("@outside", &[("", "not remote_ip 127.0.0.2")]),
    ("@writes", &[(".method", "POST"), (".not", "path /public/*")]),
    ("@beta", &[("", "header X-Mode be*")]),
    ("@x", &[("", "host x.w.test b.test")]),
    ("@regex", &[("", "path_regexp ^/a(pi|dmin)/")]),
    ("@unsupported", &[("", "query debug=1")]),
];

struct Site<'a> {
    rng: &'a mut Rng,
    labels: BTreeMap<String, String>,
    upstream: String,
    auth_port: u16,
    has_unsupported: bool,
}

pub(crate) fn generate(rng: &mut Rng, backends: &Backends) -> Labels {
    let (has_unsupported, auth_port) = (rng.one_in(4), backends.auth_port);
    let mut taken = Vec::new();
    let site = |(service, port): (&&'static str, &u16)| {
        let address = rng.pick(&SITES);
        let is_shared = taken.contains(&address);
        taken.push(address);
        let (labels, upstream) = (BTreeMap::new(), format!("{{{{upstreams {port}}}}}"));
        let mut site = Site { rng, labels, upstream, auth_port, has_unsupported };
        site.set("caddy", address);
        match is_shared {
            true => site.second_service(),
            false => site.block("caddy", 2),
        }
        (*service, site.labels)
    };
    backends.ports.iter().map(site).collect()
}

impl Site<'_> {
    fn set(&mut self, key: &str, value: &str) {
        self.labels.insert(key.to_owned(), value.trim().to_owned());
    }

    /// Adds a service to the site of another one, under a path of its own.
    fn second_service(&mut self) {
        self.set("caddy.handle", "/api/v1/ite*");
        self.set("caddy.handle.reverse_proxy", &self.upstream.clone());
    }

    fn block(&mut self, parent: &str, depth: u32) {
        for n in 0..self.rng.below(3) + u64::from(depth == 2) {
            self.directive(parent, n, depth);
        }
        if !self.rng.one_in(6) {
            self.set(&format!("{parent}.reverse_proxy"), &self.upstream.clone());
        } else {
            self.set(&format!("{parent}.header"), "X-Frame-Options DENY");
        }
    }

    fn directive(&mut self, parent: &str, n: u64, depth: u32) {
        let (matcher, upstream) = (self.matcher(), self.upstream.clone());
        let key = |name: &str| format!("{parent}.{n}_{name}");
        match self.rng.below(if depth == 0 { 6 } else { 10 }) {
            0 if self.has_unsupported => self.set(&key("respond"), &format!("{matcher} 403")),
            0..=2 => {
                self.set(&key("basicauth"), matcher);
                self.set(&format!("{}.anna", key("basicauth")), HASH);
            }
            3 => {
                self.set(&key("forward_auth"), &format!("{matcher} 127.0.0.1:{}", self.auth_port));
                self.set(&format!("{}.uri", key("forward_auth")), "/verify");
            }
            4 => self.set(&key("redir"), "/old /new 301"),
            5 => self.set(&key("reverse_proxy"), &format!("{matcher} {upstream}")),
            kind => {
                let (name, matcher) = match kind {
                    6 => ("route", matcher),
                    7 => ("handle_path", self.rng.pick(&PREFIXES)),
                    _ => ("handle", matcher),
                };
                self.set(&key(name), matcher);
                self.block(&key(name), depth - 1);
            }
        }
    }

    /// Returns a matcher token, and defines it if it is a name.
    fn matcher(&mut self) -> &'static str {
        match self.rng.below(8) {
            0 => "",
            1..=3 => {
                let (name, lines) =
                    self.rng.pick(&NAMED[..NAMED.len() - usize::from(!self.has_unsupported)]);
                for (key, value) in lines {
                    self.set(&format!("caddy.{name}{key}"), value);
                }
                name
            }
            _ => self.rng.pick(&PATHS),
        }
    }
}
