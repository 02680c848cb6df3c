//! Web addresses and their certificates.

use super::{ASK, Client, ClientError, WORK};
use crate::{
    AcmeView, AddCertificate, CertificateAdded, LocalAuthorityRotated, LocalAuthorityView,
    RemoveCertificate, RotateLocalAuthority, SetAcme, StoredChanged, WebAddressesView,
};

impl Client {
    /// [`crate::WebAddresses::web_addresses`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn web_addresses(&self) -> Result<WebAddressesView, ClientError> {
        self.get("/v1/ingress", ASK).await
    }

    /// [`crate::WebAddresses::local_authority`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn local_authority(&self) -> Result<LocalAuthorityView, ClientError> {
        self.get("/v1/ingress/ca", ASK).await
    }

    /// [`crate::WebAddresses::rotate_local_authority`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn rotate_local_authority(
        &self,
        request: &RotateLocalAuthority,
    ) -> Result<LocalAuthorityRotated, ClientError> {
        self.post("/v1/ingress/ca/rotate", request, WORK).await
    }

    /// [`crate::WebAddresses::set_acme`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn set_acme(&self, request: &SetAcme) -> Result<AcmeView, ClientError> {
        self.post("/v1/ingress/set", request, WORK).await
    }

    /// [`crate::WebAddresses::add_certificate`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn add_certificate(
        &self,
        request: &AddCertificate,
    ) -> Result<CertificateAdded, ClientError> {
        self.post("/v1/ingress/certificates/add", request, WORK).await
    }

    /// [`crate::WebAddresses::remove_certificate`].
    ///
    /// # Errors
    ///
    /// See [`Client::status`].
    pub async fn remove_certificate(
        &self,
        request: &RemoveCertificate,
    ) -> Result<StoredChanged, ClientError> {
        self.post("/v1/ingress/certificates/remove", request, WORK).await
    }
}
