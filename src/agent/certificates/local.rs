//! Creates the cluster's own authority, and signs certificates with it for servers other than the ingress.

use super::authority;
use super::stored::{self, Stored};
use crate::agent::cluster::Cluster;
use crate::agent::handle::Agent;
use crate::api::ApiError;
use crate::docker::Engine;
use crate::model::KeyPair;

/// Creates the cluster's authority, or replaces it.
pub(super) async fn create_authority<E: Engine>(
    agent: &Agent<E>,
    cluster: &Cluster<E>,
) -> Result<(), ApiError> {
    let created = authority::create(cluster.identity.cluster(), cluster.core.now().wall);
    let created = created
        .map_err(|error| ApiError::cluster(format!("cannot create an authority: {error}")))?;
    agent.write_stored(cluster, stored::authority(), Some(&created), |_| true).await?;
    tracing::info!("created the cluster's authority for web addresses");
    Ok(())
}

/// Creates the cluster's authority if there is none, or if it expires soon.
pub(in crate::agent) async fn ensure_authority<E: Engine>(
    agent: &Agent<E>,
    cluster: &Cluster<E>,
) -> Result<(), ApiError> {
    if Stored::of(cluster).await?.needs_authority(cluster.core.now().wall) {
        create_authority(agent, cluster).await?;
    }
    Ok(())
}

/// Returns a new certificate for host names and addresses. It is valid for a few days.
pub(in crate::agent) async fn sign<E: Engine>(
    cluster: &Cluster<E>,
    names: &[String],
) -> Result<KeyPair, ApiError> {
    let authority = Stored::of(cluster).await?.authority;
    let authority =
        authority.ok_or_else(|| ApiError::cluster("the cluster's authority is not known yet"))?;
    authority::sign_pair(&authority, names, cluster.core.now().wall)
        .map_err(|error| ApiError::user(format!("cannot sign a certificate: {error}")))
}
