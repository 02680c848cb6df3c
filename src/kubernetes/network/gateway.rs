//! HTTPRoutes, which replace Ingresses with `--gateway`. The Gateway itself, with its listeners and certificates,
//! belongs to the cluster.

use crate::draft::Draft;
use crate::names;
use crate::object::{
    Body, IngressRule, ParentRef, RouteBackend, RouteMatch, RoutePath, RouteRule, RouteSpec,
};
use crate::unit::Unit;

/// A Gateway of the cluster: `public`, `infra/public`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gateway {
    /// Its namespace; none means that of the routes.
    pub namespace: Option<String>,
    /// Its name.
    pub name: String,
}

impl std::str::FromStr for Gateway {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (namespace, name) = match text.split_once('/') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (None, text),
        };
        if !names::is_domain(name) || namespace.is_some_and(|namespace| !names::is_label(namespace))
        {
            return Err(format!(
                "invalid Gateway `{text}`: use a name such as `public` or `infra/public`"
            ));
        }
        Ok(Self { namespace: namespace.map(str::to_owned), name: name.to_owned() })
    }
}

/// The definition that a cluster needs for routes.
const REQUIRED_CRD: &str = "CustomResourceDefinition/httproutes.gateway.networking.k8s.io";

/// Adds the routes of a unit. Hosts with the same paths share a route.
pub(crate) fn add(draft: &mut Draft<'_>, unit: &Unit, gateway: &Gateway, rules: &[IngressRule]) {
    let mut groups: Vec<(Vec<String>, &IngressRule)> = Vec::new();
    for rule in rules {
        let host = rule.host.clone().unwrap_or_default();
        match groups.iter_mut().find(|(_, other)| other.http == rule.http) {
            Some((hosts, _)) => hosts.push(host),
            None => groups.push((vec![host], rule)),
        }
    }
    for (index, (hostnames, rule)) in groups.into_iter().enumerate() {
        let name = match index {
            0 => unit.name.clone(),
            n => draft.names.unique("HTTPRoute", &format!("{}-{}", unit.name, n + 1)),
        };
        let parent = ParentRef { namespace: gateway.namespace.clone(), name: gateway.name.clone() };
        let spec = RouteSpec { parent_refs: vec![parent], hostnames, rules: route_rules(rule) };
        draft.add(unit, &name, Body::HttpRoute { spec });
    }
    let gateway_ref = match &gateway.namespace {
        Some(namespace) => format!("Gateway/{namespace}/{}", gateway.name),
        None => format!("Gateway/{}", gateway.name),
    };
    for resource in [REQUIRED_CRD.to_owned(), gateway_ref] {
        draft.expected.insert(resource);
    }
}

fn route_rules(rule: &IngressRule) -> Vec<RouteRule> {
    let one = |path: &crate::object::IngressPath| {
        let service = &path.backend.service;
        let kind = if path.path_type == "Exact" { "Exact" } else { "PathPrefix" }.to_owned();
        let backend = RouteBackend { name: service.name.clone(), port: service.port.number };
        let redirects = path.filters.iter().any(|filter| filter.request_redirect.is_some());
        RouteRule {
            matches: vec![RouteMatch { path: RoutePath { kind, value: path.path.clone() } }],
            filters: path.filters.clone(),
            backend_refs: if redirects { Vec::new() } else { vec![backend] },
        }
    };
    rule.http.paths.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateway_reference_is_parsed() {
        let gateway: Gateway = "infra/public".parse().unwrap();
        assert_eq!(
            (gateway.namespace.as_deref(), gateway.name.as_str()),
            (Some("infra"), "public")
        );
        assert_eq!("public".parse::<Gateway>().unwrap().namespace, None);
        for wrong in ["", "a b", "/x", "x/", "a/b/c", "A"] {
            assert!(wrong.parse::<Gateway>().is_err(), "{wrong}");
        }
    }
}
