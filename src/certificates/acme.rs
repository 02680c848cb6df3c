//! Gets one certificate from an ACME CA (RFC 8555). Does not know the cluster: a [`ChallengeSolver`] shows that it
//! controls the name.

use std::time::Duration;

use async_trait::async_trait;
use instant_acme::{
    Account, AuthorizationStatus, CertificateIdentifier, ChallengeType, Error, Identifier,
    NewOrder, Order as AcmeOrder, OrderStatus, Problem, RetryPolicy,
};

use muster_logic::ingress::certificates::Order;
use muster_model::{Challenge, KeyPair, Proof};
use muster_runtime::telemetry::chain;

/// How long to wait until the CA has checked a proof, and until it has issued a certificate.
const POLL_POLICY: RetryPolicy = RetryPolicy::new()
    .initial_delay(Duration::from_millis(250))
    .backoff(1.5)
    .timeout(Duration::from_secs(90));

/// Type of the error of a server that has received too many requests.
const RATE_LIMITED: &str = "urn:ietf:params:acme:error:rateLimited";

/// What shows that the cluster controls a name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ChallengeResponse {
    /// An answer of the ingress.
    Served(Challenge),
    /// A TXT record in the DNS.
    Record {
        /// Its name.
        name: String,
        /// Its text.
        value: String,
    },
}

/// Shows the CA that the cluster controls a name.
#[async_trait]
pub trait ChallengeSolver: Sync {
    /// Returns once the CA can see the evidence. The text says what may prevent that.
    async fn present(&self, evidence: &ChallengeResponse) -> Result<Option<String>, String>;
    /// Removes the evidence.
    async fn withdraw(&self, evidence: &ChallengeResponse);
}

/// Gets a certificate. Tells the CA which one it `replaces`.
///
/// # Errors
///
/// The error message for users.
pub async fn obtain(
    account: &Account,
    order: &Order,
    replaces: Option<CertificateIdentifier<'static>>,
    prover: &impl ChallengeSolver,
) -> Result<(KeyPair, Proof), String> {
    let identifiers = [Identifier::Dns(order.host.clone())];
    let request = || NewOrder::new(&identifiers);
    let mut start = match &replaces {
        Some(old) => account.new_order(&request().replaces(old.clone())).await,
        None => account.new_order(&request()).await,
    };
    // The CA may not know the old certificate any more.
    if replaces.is_some() && start.as_ref().is_err_and(|error| !is_rate_limit(error)) {
        start = account.new_order(&request()).await;
    }
    let mut start = start.map_err(|error| error_message(&error))?;
    let mut evidence = Vec::new();
    let proven = authorize(&mut start, order, prover, &mut evidence).await;
    for response in &evidence {
        prover.withdraw(response).await;
    }
    let proof = proven?;
    let key = start.finalize().await.map_err(|error| error_message(&error))?;
    let chain =
        start.poll_certificate(&POLL_POLICY).await.map_err(|error| error_message(&error))?;
    Ok((KeyPair { chain, key }, proof))
}

/// Proves that the cluster controls the name. Returns the proof that was used.
async fn authorize(
    start: &mut AcmeOrder,
    order: &Order,
    prover: &impl ChallengeSolver,
    evidence: &mut Vec<ChallengeResponse>,
) -> Result<Proof, String> {
    let (mut proof, mut notes) = (order.proof, Vec::new());
    let mut authorizations = start.authorizations();
    while let Some(authorization) = authorizations.next().await {
        let mut authorization = authorization.map_err(|error| error_message(&error))?;
        // It may still know an earlier proof.
        if authorization.status == AuthorizationStatus::Valid {
            continue;
        }
        let offered = |proof: Proof| {
            authorization.challenges.iter().any(|challenge| challenge.r#type == kind(proof))
        };
        let other = if order.proof == Proof::Http { Proof::Tls } else { Proof::Http };
        let possible = [order.proof, other].into_iter().find(|proof| offered(*proof));
        proof = possible.filter(|proof| *proof == order.proof || order.proof != Proof::Dns).ok_or(
            "the CA offers no way to prove that the cluster controls the name: try \
             `muster ingress set --dns-command PROGRAM`",
        )?;
        let Some(mut challenge) = authorization.challenge(kind(proof)) else { continue };
        let answer = challenge.key_authorization();
        let response = match proof {
            Proof::Dns => ChallengeResponse::Record {
                name: format!("_acme-challenge.{}", order.host.trim_start_matches("*.")),
                value: answer.dns_value(),
            },
            Proof::Http | Proof::Tls => ChallengeResponse::Served(Challenge {
                host: order.host.clone(),
                token: challenge.token.clone(),
                answer: answer.as_str().to_owned(),
            }),
        };
        evidence.push(response.clone());
        notes.extend(prover.present(&response).await?);
        challenge.set_ready().await.map_err(|error| error_message(&error))?;
    }
    let status = start.poll_ready(&POLL_POLICY).await;
    if matches!(status, Ok(OrderStatus::Ready)) {
        return Ok(proof);
    }
    let reason = match (rejection_reason(start).await, status) {
        (Some(reason), _) => reason,
        (None, Err(error)) => error_message(&error),
        (None, Ok(_)) => "the CA rejected the order without giving a reason".to_owned(),
    };
    Err(std::iter::once(reason).chain(notes).collect::<Vec<_>>().join("; "))
}

fn kind(proof: Proof) -> ChallengeType {
    match proof {
        Proof::Http => ChallengeType::Http01,
        Proof::Tls => ChallengeType::TlsAlpn01,
        Proof::Dns => ChallengeType::Dns01,
    }
}

/// Returns why the CA did not accept a proof.
async fn rejection_reason(start: &mut AcmeOrder) -> Option<String> {
    let mut authorizations = start.authorizations();
    while let Some(Ok(mut authorization)) = authorizations.next().await {
        let state = authorization.refresh().await.ok()?;
        let mut errors = state.challenges.iter().filter_map(|challenge| challenge.error.as_ref());
        if let Some(problem) = errors.next() {
            return Some(explain(problem));
        }
    }
    None
}

fn is_rate_limit(error: &Error) -> bool {
    matches!(error, Error::Api(problem) if problem.r#type.as_deref() == Some(RATE_LIMITED))
}

/// Returns an error message for users.
pub fn error_message(error: &Error) -> String {
    match error {
        Error::Api(problem) => explain(problem),
        Error::Timeout(_) => "the CA did not finish in time".to_owned(),
        // The enum is from another crate, which may add others.
        other => chain(other),
    }
}

fn explain(problem: &Problem) -> String {
    let detail = problem.detail.as_ref().or(problem.r#type.as_ref());
    let detail = detail.map_or("the CA refused without giving a reason", String::as_str);
    let parts = problem.subproblems.iter().filter_map(|part| part.detail.as_deref());
    std::iter::once(detail).chain(parts).collect::<Vec<_>>().join("; ")
}
