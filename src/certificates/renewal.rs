//! Asks an ACME CA when to renew a certificate (RFC 9773).

use std::time::Duration;

use instant_acme::CertificateIdentifier;

use crate::acme::error_message;
use crate::client::AcmeHttpClient;
use crate::{account, x509};
use muster_model::{AcmeAccount, Certificate, WallSeconds};

/// Returns start and end of the time in which the CA wants a certificate to be renewed, and when to ask again.
pub async fn window(
    settings: &AcmeAccount,
    certificate: &Certificate,
) -> Result<(WallSeconds, WallSeconds, Duration), String> {
    let http = AcmeHttpClient::new(settings.directory_ca.as_deref())?;
    let account = account::open(settings, &http).await?;
    let identifier = identifier(certificate).ok_or("the certificate has no identifier")?;
    let response = account.renewal_info(&identifier).await;
    let (info, pause) = response.map_err(|error| error_message(&error))?;
    let seconds = |time: i64| WallSeconds(u64::try_from(time).unwrap_or(0));
    let window = info.suggested_window;
    let (start, end) = (window.start.unix_timestamp(), window.end.unix_timestamp());
    Ok((seconds(start), seconds(end), pause))
}

/// Returns what identifies a certificate for its CA (RFC 9773).
pub fn identifier(certificate: &Certificate) -> Option<CertificateIdentifier<'static>> {
    let first = x509::leaf(&certificate.pair.chain).ok()?;
    CertificateIdentifier::try_from(&first).ok().map(CertificateIdentifier::into_owned)
}
