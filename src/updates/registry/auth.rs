//! Reads the challenge of a registry, and builds the request for a token. Sends nothing.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use url::{Url, form_urlencoded};

use muster_model::RegistryLogin;

/// How a registry wants clients to authenticate (`WWW-Authenticate`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Challenge {
    Basic,
    Bearer { realm: Url, service: String },
}

impl Challenge {
    pub(super) fn parse(header: &str) -> Option<Self> {
        let (scheme, mut rest) = header.split_once(' ').unwrap_or((header, ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Self::Basic);
        }
        let mut parameters = BTreeMap::new();
        while let Some((name, tail)) = rest.split_once('=') {
            let (value, tail) = match tail.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"')?,
                None => tail.split_once(',').unwrap_or((tail, "")),
            };
            parameters.insert(name.trim_matches([',', ' ']).to_ascii_lowercase(), value);
            rest = tail;
        }
        let realm = Url::parse(parameters.get("realm")?).ok()?;
        let service = parameters.get("service").copied().unwrap_or_default().to_owned();
        scheme.eq_ignore_ascii_case("bearer").then_some(Self::Bearer { realm, service })
    }
}

/// Returns the `Authorization` header for a password.
pub(super) fn basic(login: &RegistryLogin) -> String {
    format!("Basic {}", BASE64.encode(format!("{}:{}", login.username, login.password).as_bytes()))
}

/// Returns the parameters that ask for a token to read one repository.
pub(super) fn token_parameters(service: &str, path: &str, refresh_token: Option<&str>) -> String {
    let mut form = form_urlencoded::Serializer::new(String::new());
    form.append_pair("service", service).append_pair("scope", &format!("repository:{path}:pull"));
    if let Some(token) = refresh_token {
        form.extend_pairs([
            ("grant_type", "refresh_token"),
            ("client_id", "muster"),
            ("refresh_token", token),
        ]);
    }
    form.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn challenges_parse_with_and_without_quotes() {
        let bearer = Some(Challenge::Bearer {
            realm: Url::parse("https://auth.example/token?a=b").unwrap(),
            service: "hub".to_owned(),
        });
        for (header, expected) in [
            (
                r#"Bearer realm="https://auth.example/token?a=b",service="hub",scope="repository:a:pull,push""#,
                &bearer,
            ),
            (r#"bearer service=hub, Realm="https://auth.example/token?a=b""#, &bearer),
            (r#"Basic realm="lab""#, &Some(Challenge::Basic)),
            (r#"Bearer realm="open"#, &None),
            ("Negotiate", &None),
        ] {
            assert_eq!(Challenge::parse(header), *expected, "{header}");
        }
    }
}
