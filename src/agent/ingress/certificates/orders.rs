//! Carries out one order of a certificate, stores the result for all hosts and reports it.

use std::sync::Arc;
use std::time::Duration;

use super::challenges::ClusterSolver;
use super::lego::Lego;
use super::stored;
use crate::cluster::Cluster;
use muster_api::{ClusterEvent, ClusterEventKind};
use muster_certificates::acme::obtain;
use muster_certificates::client::AcmeHttpClient;
use muster_certificates::renewal::{identifier, window};
use muster_certificates::{account, x509};
use muster_logic::ingress::certificates::{Order, Step, Window, failed};
use muster_logic::state::State;
use muster_model::{AcmeAccount, Certificate, CertificateEntry, Ordered, Proof, WallSeconds};

/// Maximum time of an order, including the user's program for DNS.
const ORDER_TIMEOUT: Duration = Duration::from_secs(900);
/// Pause before a result is written again after the disk refused it.
const WRITE_RETRY_DELAY: Duration = Duration::from_secs(10);
/// When to ask again after a CA did not say when to renew, or did not respond.
const RENEWAL_INFO_RETRY_DELAY: Duration = Duration::from_secs(12 * 3600);
/// How often a CA may be asked: a server that wants hourly questions gets them, but no more.
const RENEWAL_INFO_INTERVAL_MIN: Duration = Duration::from_secs(3600);

/// Works on the certificate of one host name.
pub(super) struct OrderWorker {
    pub(super) cluster: Arc<Cluster>,
    pub(super) account: AcmeAccount,
    /// What the cluster stores about the name.
    pub(super) entry: CertificateEntry,
}

impl OrderWorker {
    pub(super) async fn execute(self, step: Step) {
        match step {
            Step::Order(order) => self.order(&order).await,
            Step::AskWindow(host) => self.refresh_window(host).await,
        }
    }

    async fn order(&self, order: &Order) {
        let host = &order.host;
        tracing::info!(host, proof = ?order.proof, "ordering a certificate");
        let (result, retry_after) = match AcmeHttpClient::new(self.account.directory_ca.as_deref())
        {
            Ok(http) => {
                let obtained = tokio::time::timeout(ORDER_TIMEOUT, self.obtain(order, &http)).await;
                let late =
                    || Err(format!("did not finish within {} min", ORDER_TIMEOUT.as_secs() / 60));
                (obtained.unwrap_or_else(|_| late()), http.retry_after())
            }
            Err(reason) => (Err(reason), None),
        };
        let now = self.cluster.core.now().wall;
        let (entry, kind, message) = match result {
            Ok(certificate) => {
                let (kind, verb) = match order.renews {
                    true => (ClusterEventKind::CertificateRenewed, "renewed"),
                    false => (ClusterEventKind::CertificateObtained, "obtained"),
                };
                let message =
                    format!("{verb} a certificate for `{host}` from {}", certificate.issuer);
                (CertificateEntry { certificate: Some(certificate), failure: None }, kind, message)
            }
            Err(reason) => {
                let message = format!("cannot get a certificate for `{host}`: {reason}");
                let failure = failed(self.entry.failure.as_ref(), now, reason, retry_after);
                let certificate = self.entry.certificate.clone();
                let entry = CertificateEntry { certificate, failure: Some(failure) };
                (entry, ClusterEventKind::CertificateFailed, message)
            }
        };
        self.store(host, &entry, now).await;
        tracing::info!("{message}");
        self.cluster.events.report(ClusterEvent {
            at: now.0,
            host: self.cluster.settings.name.clone(),
            kind,
            subject: host.clone(),
            app: None,
            message,
        });
    }

    async fn obtain(&self, order: &Order, http: &AcmeHttpClient) -> Result<Certificate, String> {
        let Self { cluster, account: settings, entry } = self;
        let ordered = |proof| Some(Ordered { directory: settings.directory.clone(), proof });
        if let Some(provider) = &settings.dns_provider {
            let pair = Lego { cluster, provider }.obtain(settings, &order.host).await?;
            return x509::parse(pair, ordered(Proof::Dns));
        }
        let account = account::open(settings, http).await?;
        let known = entry.certificate.as_ref().filter(|_| order.renews);
        let replaces = known.and_then(identifier);
        let proofs = ClusterSolver { cluster, program: settings.dns_command.as_deref() };
        let (pair, proof) = obtain(&account, order, replaces, &proofs).await?;
        x509::parse(pair, ordered(proof))
    }

    /// Stores the result. Repeats this until it works: without the result, the certificate would be ordered again.
    async fn store(&self, host: &str, entry: &CertificateEntry, now: WallSeconds) {
        loop {
            let name = stored::certificate(host);
            // A user may have added a certificate in the meantime.
            let is_wanted = {
                let name = name.clone();
                move |state: &State| {
                    let known = stored::entry(state, &name).and_then(|entry| entry.certificate);
                    known.is_none_or(|known| known.ordered.is_some() || known.ends <= now)
                }
            };
            let written = self.cluster.write_stored(name, Some(entry), is_wanted);
            match written.await {
                Ok(_) => return,
                Err(error) => tracing::error!(host, %error, "cannot store a certificate"),
            }
            tokio::time::sleep(WRITE_RETRY_DELAY).await;
        }
    }

    /// Asks the CA when the certificate should be renewed.
    async fn refresh_window(&self, host: String) {
        let Some(certificate) = &self.entry.certificate else { return };
        let now = self.cluster.core.now().wall;
        let (suggested, pause) = match window(&self.account, certificate).await {
            Ok((start, end, pause)) => (
                Some((start, end)),
                pause.clamp(RENEWAL_INFO_INTERVAL_MIN, RENEWAL_INFO_RETRY_DELAY),
            ),
            Err(reason) => {
                tracing::debug!(host, reason, "the CA does not say when to renew");
                (None, RENEWAL_INFO_RETRY_DELAY)
            }
        };
        let until = WallSeconds(now.0 + pause.as_secs());
        self.cluster
            .certificates
            .set_window(host, Window { of: certificate.ends, suggested, until });
    }
}
