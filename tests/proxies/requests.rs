//! Generates requests, many of them in unusual spellings.

use std::net::Ipv4Addr;

use muster::logic::Rng;

use crate::Choose;
use crate::backends::{PASSWORD, TOKEN};
use crate::http::{Request, Via};

const HOSTS: [&str; 10] = [
    "a.test",
    "a.test",
    "a.test",
    "a.test",
    "A.Test",
    "b.test",
    "b.test",
    "x.w.test",
    "x.y.w.test",
    "n1.w.test",
];
const PATHS: [&str; 16] = [
    "/",
    "/admin",
    "/admin/",
    "/admin/users",
    "/administrator",
    "/api",
    "/api/",
    "/api/admin",
    "/api/admin/x",
    "/api/v1/items",
    "/apiadmin",
    "/login",
    "/login.php",
    "/public/index.php",
    "/public/logo.png",
    "/old",
];
const SPELLINGS: [fn(&str) -> String; 13] = [
    |path| format!("/{path}"),
    |path| format!("/.{path}"),
    |path| format!("/public/..{path}"),
    |path| format!("{path}/x/.."),
    |path| format!("/x/%2e%2E{path}"),
    |path| path.replace('a', "%61"),
    |path| path.to_uppercase(),
    |path| path.replacen("/a", "/A", 1),
    |path| format!("/public/..%2F{}", &path[1..]),
    |path| format!("{path}%2Fx"),
    |path| format!("{path};x=1"),
    |path| format!("{path}%20"),
    |path| format!("{path}."),
];

pub(crate) fn generate(rng: &mut Rng, has_https: bool) -> Request {
    let path = rng.pick(&PATHS);
    let headers = [PASSWORD, TOKEN, "X-Mode: beta", "X-Mode: other"];
    let is_secure = has_https && rng.one_in(2);
    let port = rng.pick(&["", "", if is_secure { ":443" } else { ":80" }]);
    Request {
        from: Ipv4Addr::new(127, 0, 0, rng.pick(&[1, 2])),
        is_secure,
        via: Via::Direct,
        method: rng.pick(&["GET", "GET", "POST"]),
        host: format!("{}{port}", rng.pick(&HOSTS)),
        path: if rng.one_in(3) { rng.pick(&SPELLINGS)(path) } else { path.to_owned() },
        query: rng.pick(&[
            "",
            "",
            "",
            "?debug=1",
            "?a=b&d%65bug=1",
            "?a;debug=1",
            "?debug",
            "?debug=2",
        ]),
        headers: headers.into_iter().filter(|_| rng.one_in(3)).collect(),
    }
}

impl Request {
    /// Chooses the request's way to muster, and what its client claims about itself.
    pub(crate) fn add_proxy(&mut self, rng: &mut Rng) {
        self.via = rng.pick(&[Via::Direct, Via::Direct, Via::Proxy, Via::Tunnel]);
        let claims =
            ["X-Forwarded-For: 127.0.0.2", "X-Real-Ip: 127.0.0.2", "X-Forwarded-Proto: https"];
        self.headers.extend(claims.into_iter().filter(|_| rng.one_in(6)));
    }

    /// Returns true if backends disagree on what the path means.
    pub(crate) fn is_ambiguous(&self) -> bool {
        self.path.contains("%2F") || self.path.ends_with('.') || self.path.ends_with("%20")
    }

    /// Returns true if normalization leaves the path as it is.
    pub(crate) fn is_plain(&self) -> bool {
        !["//", "/.", "%"].iter().any(|part| self.path.contains(part))
    }
}
