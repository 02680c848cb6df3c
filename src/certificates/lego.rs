//! Describes the container in which lego orders a certificate through a DNS provider, and reads its output. Pure.
//!
//! Credentials and keys are in files in memory, so that they appear neither in arguments nor in `docker inspect`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use data_encoding::BASE64;
use serde_json::json;

use muster_logic::ingress::certificates::needed_with;
use muster_model::{AcmeAccount, ContainerSpec, DnsProvider, FileSpec, KeyPair, Sites};

/// The default image.
pub const IMAGE: &str = "goacme/lego:v4.35.2";
/// Maximum length of lego's output in an error message, in characters.
const MESSAGE_MAX: usize = 500;
/// Shorter values are settings such as timeouts, and hiding them would garble messages.
const SECRET_MIN: usize = 4;

/// Gives lego the cluster's account, and prints the key and the certificate. The official image has `/lego`.
const ORDER: &str = r#"set -e
. /run/secrets/lego-env
data=/dev/shm/lego PATH=$PATH:/
account=$data/accounts/$1/$2
mkdir -p "$account/keys"
cp /run/secrets/lego-account "$account/account.json"
cp /run/secrets/lego-key "$account/keys/$2.key"
shift 2
lego --path "$data" --filename site "$@" run >&2
cat "$data/certificates/site.key" "$data/certificates/site.crt"
"#;

/// Why DNS settings are refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidDns {
    /// The provider is misspelled, or needs a terminal or a program.
    #[error(
        "`{0}` is not a DNS provider that muster can use; specify a lego provider, such as `cloudflare`"
    )]
    Provider(String),
    /// An invalid variable name. The error omits it, because it may be a pasted credential.
    #[error("the credentials contain an invalid variable; write each one as `NAME=VALUE`")]
    Variable,
    /// The CA would refuse this wildcard.
    #[error(
        "the CA cannot issue a certificate for `{0}`; specify a public domain, such as `example.org`"
    )]
    Wildcard(String),
    /// Nothing can change DNS records.
    #[error(
        "wildcards need DNS records; add `--dns-provider NAME`, or remove them with `--wildcard ''`"
    )]
    NoProvider,
}

/// Checks the DNS settings of an account.
///
/// # Errors
///
/// The first mistake.
pub fn check(account: &AcmeAccount) -> Result<(), InvalidDns> {
    let is_word = |text: &str, extra: char| {
        text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == extra)
    };
    if let Some(DnsProvider { name, environment, .. }) = &account.dns_provider {
        if !is_word(name, '-')
            || *name != name.to_ascii_lowercase()
            || matches!(name.as_str(), "manual" | "exec")
        {
            return Err(InvalidDns::Provider(name.clone()));
        }
        if environment.keys().any(|name| !is_word(name, '_') || name.starts_with(char::is_numeric))
        {
            return Err(InvalidDns::Variable);
        }
    }
    let needed = needed_with(&Sites::default(), Some(account));
    let is_valid = |name: &String| {
        needed.contains_key(name) && name.split('.').skip(1).all(|label| is_word(label, '-'))
    };
    match account.wildcards.iter().find(|name| !is_valid(name)) {
        Some(name) => Err(InvalidDns::Wildcard(name.clone())),
        None if !account.wildcards.is_empty() && !account.has_dns() => Err(InvalidDns::NoProvider),
        None => Ok(()),
    }
}

/// Returns a container that succeeds if lego knows the provider.
pub fn probe(provider: &DnsProvider) -> ContainerSpec {
    container(provider, r#"PATH=$PATH:/; lego dnshelp -c "$1" >&2"#, vec![provider.name.clone()])
}

/// Returns the container that orders a certificate, or `None` if the key of the account is not for P-256.
pub fn order(account: &AcmeAccount, provider: &DnsProvider, host: &str) -> Option<ContainerSpec> {
    let AcmeAccount { email, directory, directory_ca, url, key, .. } = account;
    let server = directory.trim_start_matches("https://").split('/').next()?.replace(':', "_");
    let mut arguments = vec![
        server,
        email.clone(),
        format!("--server={directory}"),
        format!("--email={email}"),
        format!("--domains={host}"),
        format!("--dns={}", provider.name),
    ];
    arguments.extend(provider.resolvers.iter().map(|server| format!("--dns.resolvers={server}")));
    let mut variables = provider.environment.clone();
    if directory_ca.is_some() {
        variables.insert("LEGO_CA_CERTIFICATES".to_owned(), "/run/secrets/lego-ca".to_owned());
    }
    let export = |(name, value): (&String, &String)| {
        format!("export {name}='{}'\n", value.replace('\'', r"'\''"))
    };
    let registration =
        json!({"email": email, "registration": {"body": {"status": "valid"}, "uri": url}});
    let files = [
        ("env", variables.iter().map(export).collect()),
        ("account", registration.to_string()),
        ("key", sec1_key(key)?),
        ("ca", directory_ca.clone().unwrap_or_default()),
    ];
    let files = files.map(|(name, content)| FileSpec {
        target: format!("/run/secrets/lego-{name}"),
        content: BASE64.encode(content.as_bytes()),
        uid: 0,
        gid: 0,
        mode: 0o600,
        secret: true,
        external: None,
        mount: None,
    });
    Some(ContainerSpec { files: files.into(), ..container(provider, ORDER, arguments) })
}

fn container(provider: &DnsProvider, script: &str, arguments: Vec<String>) -> ContainerSpec {
    ContainerSpec {
        image: provider.image.clone().unwrap_or_else(|| IMAGE.to_owned()),
        entrypoint: Some(["/bin/sh", "-c", script, "lego"].map(str::to_owned).into()),
        command: Some(arguments),
        stdin_open: true,
        stdin_once: true,
        // Use the host's network to reach the CA and the DNS provider.
        network_mode: Some("host".to_owned()),
        userns: Some("host".to_owned()),
        cap_drop: vec!["ALL".to_owned()],
        // The output contains the key.
        logging: Some(("none".to_owned(), BTreeMap::new())),
        ..ContainerSpec::default()
    }
}

/// Converts a P-256 key from PKCS #8 in Base64 to SEC 1 in PEM (RFC 5915), which all versions of lego read.
fn sec1_key(pkcs8: &str) -> Option<String> {
    /// Version 1, and the start of a string of 32 bytes.
    const START: [u8; 5] = [0x02, 0x01, 0x01, 0x04, 0x20];
    /// The parameter that names the curve.
    const CURVE: [u8; 12] =
        [0xa0, 0x0a, 0x06, 0x08, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
    let der = BASE64.decode(pkcs8.as_bytes()).ok()?;
    let key = der.windows(START.len() + 32).find(|bytes| bytes.starts_with(&START))?;
    let text = BASE64.encode(&[&[0x30, 0x31], key, &CURVE].concat());
    Some(format!("-----BEGIN EC PRIVATE KEY-----\n{text}\n-----END EC PRIVATE KEY-----\n"))
}

/// Splits the output of [`order`].
pub fn key_pair(stdout: &str) -> Option<KeyPair> {
    let (key, chain) = stdout.split_at(stdout.find("-----BEGIN CERTIFICATE-----")?);
    Some(KeyPair { chain: chain.to_owned(), key: key.to_owned() })
}

/// Returns why lego failed. Some providers print their requests, so variables are replaced by their names.
pub fn failure(provider: &DnsProvider, stderr: &str) -> String {
    let escape = |byte: u8| match byte {
        b' ' => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) => char::from(byte).into(),
        _ => format!("%{byte:02X}"),
    };
    let mut secrets = Vec::new();
    for (name, value) in &provider.environment {
        // A value may be a list of `domain:token`, or a URL with a password.
        let parts = value.split([',', ':', '@', '\n', '"']).chain([value.as_str()]);
        for part in parts.filter(|part| part.len() >= SECRET_MIN) {
            secrets.extend([(part.to_owned(), name), (part.bytes().map(escape).collect(), name)]);
        }
    }
    secrets.sort_by_key(|(secret, _)| Reverse(secret.len()));
    let hide = |text: String, (secret, name): &(String, &String)| {
        text.replace(secret, &format!("${name}"))
    };
    let errors = stderr.lines().filter(|line| !line.contains("[INFO]") && !line.contains("[WARN]"));
    let text = secrets.iter().fold(errors.collect::<Vec<_>>().join("\n"), hide);
    let is_timestamp =
        |word: &&str| word.chars().all(|c| c.is_ascii_digit() || c == '/' || c == ':');
    let words = text.lines().flat_map(|line| line.split_whitespace().skip_while(is_timestamp));
    words.collect::<Vec<_>>().join(" ").chars().take(MESSAGE_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(provider: &str, variable: &str, wildcard: &str) -> AcmeAccount {
        let key = BASE64.encode(&[&[2, 1, 1, 4, 32][..], &[7; 32]].concat());
        let account = json!({
            "email": "a@example.org", "directory": "https://ca.example.org/dir", "url": "", "key": key,
            "changed": 0, "wildcards": [wildcard],
            "dns_provider": {"name": provider, "environment": {variable: "s3cret/+="}},
        });
        serde_json::from_value(account).unwrap()
    }

    #[test]
    fn invalid_settings_are_refused() {
        let valid = account("desec", "TOKEN", "*.example.org");
        assert_eq!(check(&valid), Ok(()));
        for (account, expected) in [
            (account("manual", "TOKEN", "*.example.org"), "not a DNS provider"),
            (account("desec", "A;B", "*.example.org"), "invalid variable"),
            (account("desec", "TOKEN", "*.home.arpa"), "cannot issue"),
            (account("desec", "TOKEN", "*.a b.org"), "cannot issue"),
            (AcmeAccount { dns_provider: None, ..valid }, "need DNS records"),
        ] {
            assert!(check(&account).unwrap_err().to_string().contains(expected), "{expected}");
        }
    }

    #[test]
    fn credentials_are_only_in_secret_files() {
        let account = account("desec", "TOKEN", "*.example.org");
        let provider = account.dns_provider.as_ref().unwrap();
        let spec = order(&account, provider, "*.example.org").unwrap();
        assert!(
            spec.files.iter().all(|file| file.secret)
                && !json!(spec).to_string().contains("s3cret")
        );
        let stderr = "2026/01/02 03:04:05 [INFO] start\n2026/01/02 03:04:05 GET /?t=s3cret%2F%2B%3D:\n\tbad s3cret/+=";
        assert_eq!(failure(provider, stderr), "GET /?t=$TOKEN: bad $TOKEN");
    }
}
