//! The account with an ACME CA: registers it, and stores its settings with its key.

use instant_acme::LetsEncrypt;

use super::lego::Lego;
use super::stored::{self, StoredCertificates};
use crate::cluster::Cluster;
use crate::ingress::middlewares::changes::require_support;
use muster_api::{AcmeView, ApiError, ErrorKind, Principal, SetAcme};
use muster_certificates::account::{register, update_contact};
use muster_certificates::lego;
use muster_model::AcmeAccount;
use muster_runtime::subprocess::check_executable;

/// Returns the settings without keys.
pub(super) fn view(settings: &AcmeAccount) -> AcmeView {
    AcmeView {
        email: Some(settings.email.clone()),
        directory: Some(settings.directory.clone()),
        dns_command: settings.dns_command.clone(),
        dns_provider: settings.dns_provider.as_ref().map(|provider| provider.name.clone()),
        wildcards: settings.wildcards.clone(),
    }
}

impl Cluster {
    /// Changes the settings. Registers an account if there is none with this CA.
    pub(super) async fn update_acme(
        &self,
        principal: &Principal,
        request: SetAcme,
    ) -> Result<AcmeView, ApiError> {
        check(principal, &request)?;
        let before = StoredCertificates::load(self).await?.account;
        if request.off {
            self.write_stored(stored::account(), None::<&()>, |_| true).await?;
            return Ok(AcmeView::default());
        }
        let external = request.external.clone();
        let (sets_provider, sets_wildcards) =
            (request.dns_provider.is_some(), request.wildcards.is_some());
        let mut next = next_settings(before.clone(), request)?;
        lego::check(&next).map_err(|error| ApiError::user(error.to_string()))?;
        let provider = next.dns_provider.as_ref().filter(|_| sets_provider);
        if provider.is_some() || sets_wildcards && !next.wildcards.is_empty() {
            // Any host may become the one that orders.
            let options = "`--dns-provider` and `--wildcard`";
            self.core.query(|core| require_support(core.state(), options)).await??;
        }
        if let Some(provider) = provider {
            Lego { cluster: self, provider }.check().await?;
        }
        next.changed = self.core.now().wall;
        let is_same = |old: &&AcmeAccount| old.directory == next.directory && external.is_none();
        match before.as_ref().filter(is_same) {
            Some(old) if old.email == next.email => {}
            Some(_) => update_contact(&next).await?,
            None => (next.url, next.key) = register(&next, external).await?,
        }
        self.write_stored(stored::account(), Some(&next), |_| true).await?;
        Ok(view(&next))
    }
}

fn check(principal: &Principal, request: &SetAcme) -> Result<(), ApiError> {
    let Some(program) = request.dns_command.as_deref().filter(|program| !program.is_empty()) else {
        return Ok(());
    };
    // Agents run it as root.
    if matches!(principal, Principal::Operator(_)) {
        let message = "the program for DNS records can only be set on a host of the cluster";
        let hint = Some("run the command there".to_owned());
        return Err(ApiError { kind: ErrorKind::Forbidden, message: message.to_owned(), hint });
    }
    if !program.starts_with('/') {
        let text = format!("`{program}` is not an absolute path");
        return Err(ApiError::user(text).hint("use an absolute path, such as `/etc/muster/dns`"));
    }
    check_executable(program).map_err(|reason| {
        ApiError::user(reason).hint("install it on this host and the others, writable by root only")
    })
}

/// Returns the new settings. The account is that of the old ones.
///
/// # Errors
///
/// If they are incomplete.
fn next_settings(before: Option<AcmeAccount>, request: SetAcme) -> Result<AcmeAccount, ApiError> {
    let SetAcme {
        email,
        directory,
        directory_ca,
        external: _,
        dns_command,
        dns_provider,
        wildcards,
        off: _,
    } = request;
    let directory = directory
        .or_else(|| before.as_ref().map(|before| before.directory.clone()))
        .unwrap_or_else(|| LetsEncrypt::Production.url().to_owned());
    if !directory.starts_with("https://") {
        let message = format!("`{directory}` is not the address of an ACME directory");
        return Err(ApiError::user(message).hint("use an address that starts with `https://`"));
    }
    let email = email.or_else(|| before.as_ref().map(|before| before.email.clone()));
    let email = email.ok_or_else(|| {
        ApiError::user("CAs need an email address").hint("add `--email you@example.org`")
    })?;
    let is_address = |email: &str| {
        let parts = email.split_once('@');
        parts.is_some_and(|(name, host)| !name.is_empty() && host.contains('.'))
            && !email.contains([' ', ',', ':', '?'])
    };
    if !is_address(&email) {
        return Err(ApiError::user(format!("`{email}` is not an email address"))
            .hint("use an address such as `you@example.org`"));
    }
    // Certificates of one server do not verify another.
    let same = before.as_ref().filter(|before| before.directory == directory);
    let directory_ca = directory_ca.or_else(|| same.and_then(|same| same.directory_ca.clone()));
    let (url, key) = same.map(|same| (same.url.clone(), same.key.clone())).unwrap_or_default();
    let wildcard =
        |domain: &String| format!("*.{}", domain.trim_start_matches("*.").to_ascii_lowercase());
    let wildcards = wildcards.map(|domains| domains.iter().map(wildcard).collect());
    let wildcards =
        wildcards.or_else(|| Some(before.as_ref()?.wildcards.clone())).unwrap_or_default();
    // A provider and a program replace each other.
    let kept = before.as_ref().filter(|_| dns_command.as_deref().is_none_or(str::is_empty));
    let dns_provider = dns_provider.or_else(|| kept?.dns_provider.clone());
    let dns_provider = dns_provider.filter(|provider| !provider.name.is_empty());
    let dns_command = dns_command.or_else(|| before.and_then(|before| before.dns_command));
    let dns_command = dns_command.filter(|program| !program.is_empty() && dns_provider.is_none());
    let changed = Default::default();
    Ok(AcmeAccount {
        email,
        directory,
        directory_ca,
        dns_command,
        dns_provider,
        wildcards,
        url,
        key,
        changed,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(email: Option<&str>, directory: Option<&str>) -> SetAcme {
        let text = |text: Option<&str>| text.map(str::to_owned);
        SetAcme { email: text(email), directory: text(directory), ..SetAcme::default() }
    }

    #[test]
    fn omitted_settings_are_kept_but_accounts_are_per_ca() {
        let first = next_settings(None, set(Some("anna@example.org"), None)).unwrap();
        assert_eq!(first.directory, LetsEncrypt::Production.url());
        let first = AcmeAccount {
            url: "https://ca.example/1".to_owned(),
            directory_ca: Some("PEM".to_owned()),
            dns_command: Some("/etc/muster/dns".to_owned()),
            ..first
        };
        assert_eq!(next_settings(Some(first.clone()), set(None, None)).unwrap(), first);
        let other =
            next_settings(Some(first.clone()), set(None, Some("https://other.example/dir")));
        let other = other.unwrap();
        assert_eq!((other.url.as_str(), other.directory_ca), ("", None));
        assert_eq!(
            (other.email, other.dns_command),
            (first.email.clone(), first.dns_command.clone())
        );
        let no_program = SetAcme { dns_command: Some(String::new()), ..SetAcme::default() };
        assert_eq!(next_settings(Some(first), no_program).unwrap().dns_command, None);
    }

    #[test]
    fn incomplete_settings_are_refused() {
        for (request, message) in [
            (set(None, None), "need an email address"),
            (set(Some("anna"), None), "`anna` is not an email address"),
            (set(Some("a@example.org,b@example.org"), None), "is not an email address"),
            (
                set(Some("a@example.org"), Some("http://ca.example")),
                "is not the address of an ACME",
            ),
        ] {
            let error = next_settings(None, request).unwrap_err();
            assert!(error.message.contains(message) && error.hint.is_some(), "{error:?}");
        }
    }
}
