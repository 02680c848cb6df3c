//! Checks and describes changes in who serves sites: the ingress, or a reverse proxy of the user. Pure.

use muster_api::{Advice, ApiError, Principal, forbidden};
use muster_logic::ingress::proxies::{has_label_routes, is_from_labels, is_web_port, proxy_app};
use muster_logic::view::ClusterView;
use muster_model::{Revision, SERVE_COMMAND};

/// Checks that somebody may hand sites over to the ingress.
///
/// # Errors
///
/// For a member: the proxy that protected the sites is not theirs.
pub(super) fn check_permitted(principal: &Principal) -> Result<(), ApiError> {
    if principal.member().is_none() {
        return Ok(());
    }
    let message = format!("permission denied: only operators may run `muster {SERVE_COMMAND}`");
    Err(forbidden(message).hint("ask an operator"))
}

/// Checks that the ingress can serve the labels of an app.
///
/// # Errors
///
/// If there are none, or an app publishes a port of the ingress.
pub(super) fn check_supported(view: &ClusterView<'_>, revision: &Revision) -> Result<(), ApiError> {
    let app = &revision.app;
    if !has_label_routes(revision) {
        let message = format!("app `{app}` has no Traefik or Caddy labels that muster can serve");
        return Err(ApiError::user(message).hint("run `muster check` in its project to see why"));
    }
    let Some(proxy) = proxy_app(view) else { return Ok(()) };
    let message = format!(
        "cannot serve the addresses of app `{app}`: app `{proxy}` publishes port 80 or 443"
    );
    Err(ApiError::user(message)
        .hint(format!("remove these ports, or run `muster down -p {proxy}`")))
}

/// Returns a note if a revision takes the ports of the ingress away from other apps.
pub(super) fn advice(view: &ClusterView<'_>, revision: &Revision) -> Option<Advice> {
    let mut ports = revision.deployments.values().flat_map(|deployment| &deployment.ports);
    let port = ports.find(|port| is_web_port(port))?.published;
    if proxy_app(view).is_some() {
        return None;
    }
    let others = view.plans.keys().filter(|app| ***app != revision.app);
    let served = others.filter_map(|app| view.state.winner(app)).filter(|other| {
        let is_withheld = view.plans[&other.app].behind_proxy.everywhere;
        let mut routes = other.deployments.values().flat_map(|deployment| &deployment.routes);
        routes.any(|route| !is_withheld || !is_from_labels(route))
    });
    let names: Vec<String> = served.map(|other| format!("`{}`", other.app)).collect();
    (!names.is_empty()).then(|| Advice {
        message: format!(
            "this app takes port {port}, so muster stops serving the sites of {}",
            names.join(", ")
        ),
        hint: Some("to keep them, use `x-ingress` instead of publishing the port".to_owned()),
    })
}
