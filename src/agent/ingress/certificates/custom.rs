//! Certificates that users add themselves.

use super::stored;
use crate::cluster::Cluster;
use crate::errors::not_found;
use muster_api::{
    AddCertificate, ApiError, CertificateAdded, OwnCertificateView, RemoveCertificate,
    StoredChanged, did_you_mean,
};
use muster_certificates::x509;
use muster_model::{Certificate, CertificateEntry, KeyPair, StoredKind, WallSeconds};

impl Cluster {
    /// Checks a certificate and stores it for all hosts.
    pub(super) async fn store_certificate(
        &self,
        request: AddCertificate,
    ) -> Result<CertificateAdded, ApiError> {
        let AddCertificate { certificate, key } = request;
        let certificate = validate(KeyPair { chain: certificate, key }, self.core.now().wall)?;
        let certificate_view = name_of(&certificate).map(|name| view(name, &certificate))?;
        let name = stored::certificate(&certificate_view.name);
        let entry = CertificateEntry { certificate: Some(certificate), failure: None };
        let stored = self.write_stored(name, Some(&entry), |_| true).await?;
        Ok(CertificateAdded { certificate: certificate_view, stored })
    }

    /// Removes a certificate that a user has added.
    pub(super) async fn delete_certificate(
        &self,
        request: RemoveCertificate,
    ) -> Result<StoredChanged, ApiError> {
        let RemoveCertificate { name } = request;
        let all = all(&stored::StoredCertificates::load(self).await?);
        if !all.iter().any(|certificate| certificate.name == name) {
            let known = all.iter().map(|certificate| certificate.name.as_str());
            let hint = did_you_mean(&name, known, "run `muster ingress ls` to see all");
            return Err(not_found(format!("there is no custom certificate `{name}`"), hint));
        }
        self.write_stored(stored::certificate(&name), None::<&()>, |_| true).await
    }
}

/// Returns all certificates that users have added.
pub(super) fn all(stored: &stored::StoredCertificates) -> Vec<OwnCertificateView> {
    let all = stored.entries.iter().filter_map(|(name, entry)| {
        let certificate = entry.certificate.as_ref().filter(|cert| cert.ordered.is_none())?;
        Some(view(name, certificate))
    });
    all.collect()
}

fn view(name: &str, certificate: &Certificate) -> OwnCertificateView {
    OwnCertificateView {
        name: name.to_owned(),
        hosts: certificate.names.clone(),
        issuer: certificate.issuer.clone(),
        expires: certificate.ends.0,
    }
}

/// Returns the name under which a certificate is stored.
fn name_of(certificate: &Certificate) -> Result<&str, ApiError> {
    let names = certificate.names.iter();
    let mut names = names.filter(|name| stored::certificate(name).is_valid());
    names.next().map(String::as_str).ok_or_else(|| {
        let names: Vec<&str> = certificate.names.iter().map(String::as_str).collect();
        ApiError::user(format!("the certificate has no valid host name: {}", names.join(", ")))
            .hint("request one for a name such as `www.example.org` or `*.example.org`")
    })
}

/// Reads a certificate.
///
/// # Errors
///
/// If clients would not accept it.
fn validate(pair: KeyPair, now: WallSeconds) -> Result<Certificate, ApiError> {
    let (size, max) = (pair.chain.len() + pair.key.len(), StoredKind::Certificate.kib_max());
    if size > max * 1024 {
        let message = format!("the certificate and its key are larger than {max} KiB");
        return Err(
            ApiError::user(message).hint("include only the server certificate and its CA chain")
        );
    }
    let certificate = x509::parse(pair, None).map_err(|message| {
        ApiError::user(message)
            .hint("use PEM files: the certificate followed by its CA chain, and the key")
    })?;
    let time = |seconds: WallSeconds| {
        let time = jiff::Timestamp::from_second(i64::try_from(seconds.0).unwrap_or(i64::MAX));
        time.map_or_else(|_| seconds.0.to_string(), |time| time.to_string())
    };
    let (begins, not_after) = (certificate.begins, certificate.ends);
    let refused = |message: String| Err(ApiError::user(message).hint("request a new one"));
    if not_after <= now {
        return refused(format!("the certificate expired at {}", time(not_after)));
    }
    if begins > now {
        return refused(format!("the certificate is only valid from {}", time(begins)));
    }
    Ok(certificate)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair as Key};

    use super::*;

    const NOW: WallSeconds = WallSeconds(1_800_000_000);

    /// Returns a certificate that is valid for these years.
    fn generate(names: &[&str], years: [i32; 2]) -> KeyPair {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let (key, mut params) = (Key::generate().unwrap(), CertificateParams::new(names).unwrap());
        params.not_before = rcgen::date_time_ymd(years[0], 1, 1);
        params.not_after = rcgen::date_time_ymd(years[1], 1, 1);
        let chain = params.self_signed(&key).unwrap().pem();
        KeyPair { chain, key: key.serialize_pem() }
    }

    #[test]
    fn valid_certificate_is_stored_under_its_first_host_name() {
        let pair = generate(&["WWW.example.org", "*.example.org", "192.0.2.1"], [2026, 2030]);
        let certificate = validate(pair, NOW).unwrap();
        let names: Vec<&str> = certificate.names.iter().map(String::as_str).collect();
        assert_eq!(names, ["*.example.org", "192.0.2.1", "www.example.org"]);
        assert_eq!(name_of(&certificate).unwrap(), "*.example.org");
        assert_eq!(certificate.ends.0, 1_893_456_000);
    }

    #[test]
    fn invalid_certificates_are_rejected() {
        let good = generate(&["a.example.org"], [2026, 2030]);
        let other = generate(&["a.example.org"], [2026, 2030]);
        let with =
            |chain: &str, key: &str| KeyPair { chain: chain.to_owned(), key: key.to_owned() };
        let large = "x".repeat(64 * 1024);
        for (pair, message) in [
            (generate(&["a.example.org"], [2020, 2021]), "expired at 2021-01-01T00:00:00Z"),
            (generate(&["a.example.org"], [2029, 2030]), "is only valid from 2029-01-01T00:00:00Z"),
            (generate(&[], [2026, 2030]), "has no host names"),
            (with(&good.chain, &other.key), "does not match the first certificate"),
            (with(&good.key, &good.key), "there is no certificate"),
            (with(&good.chain, &good.chain), "there is no private key"),
            (with("", ""), "there is no certificate"),
            (with(&good.chain, &large), "larger than 64 KiB"),
        ] {
            let error = validate(pair, NOW).unwrap_err();
            assert!(
                error.message.contains(message) && error.hint.is_some(),
                "{message}: {error:?}"
            );
        }
    }
}
