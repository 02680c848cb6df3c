//! Certificates for sites. [`muster_logic::ingress::certificates`] decides which ones are used and when they are
//! ordered.
//!
//! `task` follows the routes of all apps and gives the ingress of this host its certificates. They come from users
//! (`custom`), from the cluster's CA (`local`), or from an ACME CA: `orders` carries out one order, `challenges`
//! answers the CA's challenges on all hosts, and `account` stores the account. `stored` reads what all hosts share, and
//! `cache` has what this one keeps in memory. `dashboard` adds the names of the dashboard. The protocol and the signing
//! are in [`muster_certificates`].

mod account;
pub(crate) mod cache;
mod challenges;
mod custom;
pub(crate) mod dashboard;
mod lego;
pub(crate) mod local;
mod orders;
mod stored;
pub(crate) mod task;
mod views;

pub(crate) use self::views::{expiries, view};

use async_trait::async_trait;

use crate::access::audit::AuditChange;
use crate::handle::Agent;
use muster_api::{
    AcmeView, AddCertificate, ApiError, CertificateAdded, LocalAuthorityRotated,
    LocalAuthorityView, MiddlewareChange, MiddlewaresChanged, MiddlewaresView, Principal,
    RemoveCertificate, RotateLocalAuthority, SetAcme, StoredChanged, WebAddresses,
    WebAddressesView,
};

#[async_trait]
impl WebAddresses for Agent {
    async fn web_addresses(&self) -> Result<WebAddressesView, ApiError> {
        views::view(&*self.cluster()?).await
    }

    async fn middlewares(&self) -> Result<MiddlewaresView, ApiError> {
        self.cluster()?
            .core
            .on_snapshot(|core| muster_views::ingress::middlewares(&core.view()))
            .await
    }

    async fn change_middlewares(
        &self,
        principal: &Principal,
        request: MiddlewareChange,
    ) -> Result<MiddlewaresChanged, ApiError> {
        let cluster = self.cluster()?;
        let verb = match &request {
            MiddlewareChange::Add(_) => "add".to_owned(),
            MiddlewareChange::Remove(_) => "rm".to_owned(),
            MiddlewareChange::Default(default) => default
                .except
                .iter()
                .fold("default".to_owned(), |text, one| text + " --except " + one),
        };
        let result = self.store_middlewares(&cluster, principal, request).await;
        let names = result.as_ref().map(|changed| changed.names.join(", ")).unwrap_or_default();
        let changed = AuditChange::to(format!("ingress middleware {verb}"), names);
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    async fn local_authority(&self) -> Result<LocalAuthorityView, ApiError> {
        views::authority(&*self.cluster()?).await
    }

    async fn rotate_local_authority(
        &self,
        principal: &Principal,
        request: RotateLocalAuthority,
    ) -> Result<LocalAuthorityRotated, ApiError> {
        let cluster = self.cluster()?;
        let result = local::rotate(&cluster, request).await;
        let new = result.as_ref().map(|(authority, _)| authority.subject.clone());
        let what = "ingress ca rotate".to_owned();
        let changed = AuditChange::to(what, new.unwrap_or_default());
        self.audit_change(&principal.by(), changed, &result).await;
        let (authority, stored) = result?;
        let authority = views::authority_view(&cluster, authority).await?;
        Ok(LocalAuthorityRotated { authority, stored })
    }

    async fn set_acme(
        &self,
        principal: &Principal,
        request: SetAcme,
    ) -> Result<AcmeView, ApiError> {
        let cluster = self.cluster()?;
        let result = cluster.update_acme(principal, request).await;
        let new = result.as_ref().ok().and_then(|view| view.directory.clone());
        let what = "ingress set".to_owned();
        let changed = AuditChange::to(what, new.unwrap_or_default());
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    async fn add_certificate(
        &self,
        principal: &Principal,
        request: AddCertificate,
    ) -> Result<CertificateAdded, ApiError> {
        let cluster = self.cluster()?;
        let result = cluster.store_certificate(request).await;
        let new = result.as_ref().map(|added| added.certificate.name.clone());
        let what = "ingress certificate add".to_owned();
        let changed = AuditChange::to(what, new.unwrap_or_default());
        self.audit_change(&principal.by(), changed, &result).await;
        result
    }

    async fn remove_certificate(
        &self,
        principal: &Principal,
        request: RemoveCertificate,
    ) -> Result<StoredChanged, ApiError> {
        let cluster = self.cluster()?;
        let what = format!("ingress certificate rm {}", request.name);
        let result = cluster.delete_certificate(request).await;
        self.audited(principal, what, result).await
    }
}
