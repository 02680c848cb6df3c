//! Sites of the fake agent. The first one has no certificate of a public CA before an account is set, and
//! the second one never gets any.

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::{FakeBackend, HOSTS};
use crate::{
    AcmeView, AddCertificate, ApiError, CertificateAdded, CertificateOrigin, LocalAuthorityRotated,
    LocalAuthorityView, OwnCertificateView, PermittedNames, Principal, RemoveCertificate,
    RotateLocalAuthority, SetAcme, SiteView, StoredChanged, WebAddresses, WebAddressesView,
};

const STORED: StoredChanged = StoredChanged { changed: true, stored: 2, alive: HOSTS.len() as u32 };

fn view(request: &SetAcme) -> AcmeView {
    let SetAcme { email, directory, dns_command, .. } = request.clone();
    let directory = directory.or_else(|| Some("https://ca.example/dir".to_owned()));
    AcmeView { email, directory, dns_command, ..AcmeView::default() }
}

fn site(host: &str, is_public: bool) -> SiteView {
    SiteView {
        host: host.to_owned(),
        app: "shop".into(),
        service: "web".into(),
        certificate: if is_public { CertificateOrigin::Acme } else { CertificateOrigin::Local },
        issuer: is_public.then(|| "Example CA".to_owned()),
        expires: Some(1_800_000_000),
        problem: None,
        retry: None,
        withheld: None,
    }
}

fn authority() -> LocalAuthorityView {
    let certificate = "-----BEGIN CERTIFICATE-----\naGVsbG8=\n-----END CERTIFICATE-----\n";
    let (domains, networks) = (vec!["example.org".to_owned()], vec!["10.0.0.0/8".to_owned()]);
    LocalAuthorityView {
        certificate: certificate.to_owned(),
        expires: 2_100_000_000,
        permitted: Some(PermittedNames { domains, names: Vec::new(), networks }),
        uncovered: Vec::new(),
    }
}

#[async_trait]
impl WebAddresses for FakeBackend {
    async fn web_addresses(&self) -> Result<WebAddressesView, ApiError> {
        let state = self.require_cluster()?;
        let has_account = state.acme.is_some();
        let problem = has_account.then(|| "the connection was refused".to_owned());
        let retry = has_account.then_some(1_790_000_000);
        let failed = SiteView { problem, retry, ..site("old.example.org", false) };
        Ok(WebAddressesView {
            problems: BTreeMap::new(),
            acme: state.acme.as_ref().map(view),
            sites: vec![site("example.org", has_account), failed],
            certificates: state.certificates.clone(),
            dashboard: Vec::new(),
        })
    }

    async fn local_authority(&self) -> Result<LocalAuthorityView, ApiError> {
        drop(self.require_cluster()?);
        Ok(authority())
    }

    async fn rotate_local_authority(
        &self,
        principal: &Principal,
        _: RotateLocalAuthority,
    ) -> Result<LocalAuthorityRotated, ApiError> {
        self.require_cluster()?.askers.push(principal.clone());
        Ok(LocalAuthorityRotated { authority: authority(), stored: STORED })
    }

    async fn set_acme(
        &self,
        principal: &Principal,
        request: SetAcme,
    ) -> Result<AcmeView, ApiError> {
        let mut state = self.record_change(principal)?;
        state.acme = (!request.off).then_some(request);
        Ok(state.acme.as_ref().map(view).unwrap_or_default())
    }

    async fn add_certificate(
        &self,
        principal: &Principal,
        request: AddCertificate,
    ) -> Result<CertificateAdded, ApiError> {
        let mut state = self.record_change(principal)?;
        if !request.certificate.contains("BEGIN CERTIFICATE") {
            return Err(ApiError::user("there is no certificate in PEM"));
        }
        let certificate = OwnCertificateView {
            name: "example.org".to_owned(),
            hosts: ["example.org".to_owned(), "www.example.org".to_owned()].into(),
            issuer: "Example CA".to_owned(),
            // Far enough away that `ingress ls` never warns.
            expires: 4_102_444_800,
        };
        state.certificates.push(certificate.clone());
        Ok(CertificateAdded { certificate, stored: STORED })
    }

    async fn remove_certificate(
        &self,
        principal: &Principal,
        request: RemoveCertificate,
    ) -> Result<StoredChanged, ApiError> {
        let mut state = self.record_change(principal)?;
        let before = state.certificates.len();
        state.certificates.retain(|certificate| certificate.name != request.name);
        if state.certificates.len() == before {
            let message = format!("there is no custom certificate `{}`", request.name);
            return Err(ApiError::not_found(message));
        }
        Ok(STORED)
    }
}
