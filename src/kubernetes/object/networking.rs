//! Services, Ingresses, routes and NetworkPolicies.

use super::{Header, LabelSelector, Map};

object! {
    /// A name and address in front of pods.
    ServiceSpec {
        #[serde(rename = "type")]
        kind: Option<String>,
        #[serde(rename = "clusterIP")]
        cluster_ip: Option<String>,
        publish_not_ready_addresses: Option<bool>,
        external_traffic_policy: Option<String>,
        selector: Map,
        ports: Vec<ServicePort>,
    }

    /// A port of a Service.
    ServicePort {
        name: Option<String>,
        port: u16,
        target_port: Option<u16>,
        protocol: Option<String>,
        app_protocol: Option<String>,
    }

    /// Routes external requests to Services.
    IngressSpec {
        ingress_class_name: Option<String>,
        tls: Vec<IngressTls>,
        rules: Vec<IngressRule>,
    }

    /// Hosts with a certificate.
    IngressTls {
        hosts: Vec<String>,
        secret_name: Option<String>,
    }

    /// The paths of a host.
    IngressRule {
        host: Option<String>,
        http: IngressPaths,
    }

    IngressPaths {
        paths: Vec<IngressPath>,
    }

    /// A path and its Service.
    IngressPath {
        path: String,
        path_type: String,
        backend: Backend,
        /// Only routes of a Gateway have them.
        #[serde(skip)]
        filters: Vec<RouteFilter>,
    }

    /// A Service.
    Backend {
        service: BackendService,
    }

    /// A port of a Service.
    BackendService {
        name: String,
        port: BackendPort,
    }

    /// By number.
    BackendPort {
        number: u16,
    }

    /// Routes requests of a Gateway to Services.
    RouteSpec {
        parent_refs: Vec<ParentRef>,
        hostnames: Vec<String>,
        rules: Vec<RouteRule>,
    }

    /// A Gateway.
    ParentRef {
        namespace: Option<String>,
        name: String,
    }

    /// Matches requests, and routes them to Services.
    RouteRule {
        matches: Vec<RouteMatch>,
        filters: Vec<RouteFilter>,
        backend_refs: Vec<RouteBackend>,
    }

    /// Changes requests or responses, or answers with a redirect.
    RouteFilter {
        #[serde(rename = "type")]
        kind: String,
        request_header_modifier: Option<HeaderModifier>,
        response_header_modifier: Option<HeaderModifier>,
        request_redirect: Option<RequestRedirect>,
        url_rewrite: Option<UrlRewrite>,
    }

    /// Headers to set, and names of headers to remove.
    HeaderModifier {
        set: Vec<Header>,
        remove: Vec<String>,
    }

    /// The target of a redirect. Parts that are missing are those of the request.
    RequestRedirect {
        scheme: Option<String>,
        hostname: Option<String>,
        path: Option<PathModifier>,
        port: Option<u16>,
        status_code: Option<u16>,
    }

    /// Changes the path of requests.
    UrlRewrite {
        path: Option<PathModifier>,
    }

    /// Replaces the path, or the part that matched.
    PathModifier {
        #[serde(rename = "type")]
        kind: String,
        replace_full_path: Option<String>,
        replace_prefix_match: Option<String>,
    }

    /// Requests.
    RouteMatch {
        path: RoutePath,
    }

    /// Where their path begins.
    RoutePath {
        #[serde(rename = "type")]
        kind: String,
        value: String,
    }

    /// A port of a Service.
    RouteBackend {
        name: String,
        port: u16,
    }

    /// Which connections pods may have.
    PolicySpec {
        pod_selector: LabelSelector,
        policy_types: Vec<String>,
        ingress: Vec<PolicyIngress>,
        egress: Vec<PolicyEgress>,
    }

    /// Allowed incoming connections.
    PolicyIngress {
        from: Vec<Peer>,
        ports: Vec<PolicyPort>,
    }

    /// Allowed outgoing connections.
    PolicyEgress {
        to: Vec<Peer>,
        ports: Vec<PolicyPort>,
    }

    /// Pods.
    Peer {
        pod_selector: Option<LabelSelector>,
        namespace_selector: Option<LabelSelector>,
    }

    PolicyPort {
        port: u16,
        protocol: Option<String>,
    }
}
