//! Notifies a host that was removed while it was offline. Usually it learns this from any member it knows.
//! After a restore, old hosts know no member, so the new hosts have to contact them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bytes::Bytes;
use tokio::sync::watch;

use super::clock::WallClock;
use super::identity::Identity;
use super::remote::RESPONSE_TIMEOUT;
use super::tls::{self, ALPN_MEMBER, Members, TlsContext};
use crate::transport::connection::Link;
use crate::transport::endpoint;
use muster_model::HostId;

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Sends a request to a host that is no longer accepted as a member.
///
/// # Errors
///
/// If it does not answer or rejects the request.
pub async fn ask_removed(
    identity: &Identity,
    host: &HostId,
    address: SocketAddr,
    request: Bytes,
) -> Result<Bytes, Failure> {
    let (_, trust) = watch::channel(identity.trust()?);
    let (_, certificates) = watch::channel(tls::certified_keys(identity)?);
    let known = [host.clone()].into();
    let (_, members) = watch::channel(Members { known, ..Members::default() });
    let context = TlsContext { trust, certificates, members, clock: WallClock::system() };
    let config = endpoint::client_config(tls::client(&context, ALPN_MEMBER)?)?;
    let local: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let endpoint = quinn::Endpoint::client((local, 0).into())?;
    let answered = async {
        let connection =
            endpoint.connect_with(config, address, &tls::server_name_for(host))?.await?;
        let link = Link::new(connection, host.clone(), identity.host().clone());
        let answer = link.request(request).await;
        answer.map_err(|error| Failure::from(format!("no response: {error:?}")))
    };
    tokio::time::timeout(RESPONSE_TIMEOUT, answered).await?
}
