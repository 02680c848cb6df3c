//! Web addresses and their certificates.

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;

use super::{PermissionsExt, PrincipalExt, SharedState, json, with_body};
use crate::{LocalAuthorityView, WebAddressesView};

pub(super) async fn all(State(shared): SharedState, Extension(me): PermissionsExt) -> Response {
    json(shared.backend.web_addresses().await.map(|all| {
        if !me.is_member() {
            return all;
        }
        let sites = all.sites.into_iter().filter(|site| me.sees(&site.app)).collect();
        WebAddressesView { sites, acme: None, certificates: Vec::new(), problems: <_>::default() }
    }))
}

pub(super) async fn authority(
    State(shared): SharedState,
    Extension(me): PermissionsExt,
) -> Response {
    json(shared.backend.local_authority().await.map(|authority| match me.is_member() {
        true => LocalAuthorityView { uncovered: Vec::new(), ..authority },
        false => authority,
    }))
}

pub(super) async fn rotate(
    State(s): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| s.backend.rotate_local_authority(&asker, request).await).await
}

pub(super) async fn set(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.set_acme(&asker, request).await).await
}

pub(super) async fn add(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.add_certificate(&asker, request).await).await
}

pub(super) async fn remove(
    State(shared): SharedState,
    Extension(asker): PrincipalExt,
    body: Body,
) -> Response {
    with_body(body, async |request| shared.backend.remove_certificate(&asker, request).await).await
}
