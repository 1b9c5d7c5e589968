//! The named settings into which [`Semantics`] is resolved. Other modules read these settings, and
//! do not compare the semantics. Each setting is true with Istio's semantics, and false by default.

use crate::Semantics;

/// How proxies apply routes, ServiceEntries and Sidecar resources.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct RouteBehavior {
    /// A VirtualService can redirect the requests of other namespaces to services that it does not
    /// own.
    pub redirects_other_namespaces: bool,
    /// A sidecar follows one VirtualService for each host, instead of the rules of all.
    pub follows_one_virtual_service: bool,
    /// A VirtualService can name an external host that has no ServiceEntry.
    pub implies_external_hosts: bool,
    /// A VirtualService with a wildcard applies to the ServiceEntries below that wildcard.
    pub wildcards_cover_service_entries: bool,
    /// Routes and DestinationRules apply to headless Services.
    pub covers_headless_services: bool,
    /// A ServiceEntry outside the root namespaces can apply to other namespaces.
    pub shares_service_entries: bool,
    /// With `ALLOW_ANY`, a host that the Sidecar resource omits gets no rules and no mTLS.
    pub omitted_hosts_bypass_mesh: bool,
    /// `REGISTRY_ONLY` does not apply to ambient pods.
    pub exempts_ambient_from_registry: bool,
    /// Requests carry the header `x-envoy-attempt-count`.
    pub sends_attempt_count: bool,
    /// The default retry policy includes the gRPC statuses `unavailable` and `cancelled`.
    pub retries_grpc_statuses: bool,
}

/// How the agent selects and combines DestinationRules.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DestinationBehavior {
    /// A client prefers the rules of its own namespace, and `exportTo` selects the clients of a
    /// rule.
    pub depends_on_client: bool,
    /// Rules for the same host and clients are merged. Otherwise, only the oldest rule applies.
    pub merges_rules: bool,
    /// A wildcard in the name of a Service matches other Services.
    pub expands_service_wildcards: bool,
    /// The settings of a subset replace the port settings and the load balancer of the service as a
    /// whole.
    pub subsets_replace_settings: bool,
    /// `maxConnectionDuration` also applies to TCP connections.
    pub limits_tcp_duration: bool,
    /// Outlier detection enables locality failover, and locality failover needs outlier detection.
    pub locality_follows_outlier_detection: bool,
    /// A TLS mode for a ServiceEntry replaces the mTLS to its endpoints in the mesh.
    pub tls_mode_replaces_entry_mtls: bool,
    /// A rule can make the proxies of other namespaces load certificate files.
    pub loads_files_for_any_client: bool,
}

/// The defaults of an upstream. Those for load balancing and ejection do not apply to an upstream
/// that spans clusters.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct UpstreamBehavior {
    /// The default algorithm is least request.
    pub defaults_to_least_request: bool,
    /// `minimumRingSize` selects ring hash instead of Maglev.
    pub uses_ring_hash: bool,
    /// TLS origination without `sni` takes the SNI from the request.
    pub takes_sni_from_request: bool,
    /// The deprecated field `consecutiveErrors` has no effect.
    pub ignores_consecutive_errors: bool,
    /// Connection failures have no count of their own, even if errors of the server eject no
    /// endpoint.
    pub combines_local_errors: bool,
    /// `maxEjectionPercent` can prevent even the first ejection.
    pub keeps_ejection_limit: bool,
}

/// How proxies authenticate and authorize requests, and what applications receive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SecurityBehavior {
    /// An external authorizer runs before JWT validation.
    pub authorizer_precedes_tokens: bool,
    /// An `ALLOW` rule with a condition that the proxy cannot evaluate is dropped as a whole.
    pub drops_unknown_allow_rules: bool,
    /// The `hosts` of an `ALLOW` rule are compared with the port of the request.
    pub allow_compares_host_port: bool,
    /// `targetRefs` in a root namespace names only the Gateways of that namespace.
    pub confines_target_refs: bool,
    /// Sidecars normalize paths by default.
    pub normalizes_paths: bool,
    /// Sidecars and gateways add the identity of a mesh client to `x-forwarded-client-cert`.
    pub appends_client_certificate: bool,
    /// A sidecar translates gRPC-Web to gRPC on the ports with that protocol.
    pub translates_grpc_web: bool,
    /// A resource can name a Secret in the namespace of its proxy without a grant.
    pub reads_proxy_secrets_without_grant: bool,
    /// A Service that is neither exported nor labeled is only a name for the pods of all clusters,
    /// and each cluster enforces its own policies.
    pub merges_services_by_name: bool,
}

/// How the agent runs Istio Gateways, and the Gateways of Istio's classes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct GatewayBehavior {
    /// A selector matches the pods of all namespaces, and the agent runs only the pods that the
    /// chart declares. Otherwise, the agent runs pods for each selector.
    pub selects_existing_pods: bool,
    /// The pods read Secrets and routes as members of their own namespace, and not of the
    /// Gateway's.
    pub acts_in_pod_namespace: bool,
    /// `sourceLabels` and `sourceNamespace` match the gateway itself.
    pub matches_sources_on_gateway: bool,
    /// The rules of older VirtualServices come first.
    pub orders_routes_by_age: bool,
    /// The TLS servers of a port share their routes and filters.
    pub shares_routes_between_servers: bool,
    /// A host without a dot is the name of a Service.
    pub completes_short_hosts: bool,
    /// A destination without a port has the port of the server.
    pub defaults_to_server_port: bool,
    /// `httpsRedirect` keeps the port of the request.
    pub redirect_keeps_port: bool,
    /// Gateways of the classes `istio` and `istio-waypoint` get the names and ports that Istio
    /// gives them.
    pub emulates_istio_classes: bool,
}

impl Semantics {
    pub fn routes(self) -> RouteBehavior {
        let is_istio = self.is_istio();
        RouteBehavior {
            redirects_other_namespaces: is_istio,
            follows_one_virtual_service: is_istio,
            implies_external_hosts: is_istio,
            wildcards_cover_service_entries: is_istio,
            covers_headless_services: is_istio,
            shares_service_entries: is_istio,
            omitted_hosts_bypass_mesh: is_istio,
            exempts_ambient_from_registry: is_istio,
            sends_attempt_count: is_istio,
            retries_grpc_statuses: is_istio,
        }
    }

    pub fn destinations(self) -> DestinationBehavior {
        let is_istio = self.is_istio();
        DestinationBehavior {
            depends_on_client: is_istio,
            merges_rules: is_istio,
            expands_service_wildcards: is_istio,
            subsets_replace_settings: is_istio,
            limits_tcp_duration: is_istio,
            locality_follows_outlier_detection: is_istio,
            tls_mode_replaces_entry_mtls: is_istio,
            loads_files_for_any_client: is_istio,
        }
    }

    pub fn upstreams(self) -> UpstreamBehavior {
        let is_istio = self.is_istio();
        UpstreamBehavior {
            defaults_to_least_request: is_istio,
            uses_ring_hash: is_istio,
            takes_sni_from_request: is_istio,
            ignores_consecutive_errors: is_istio,
            combines_local_errors: is_istio,
            keeps_ejection_limit: is_istio,
        }
    }

    pub fn security(self) -> SecurityBehavior {
        let is_istio = self.is_istio();
        SecurityBehavior {
            authorizer_precedes_tokens: is_istio,
            drops_unknown_allow_rules: is_istio,
            allow_compares_host_port: is_istio,
            confines_target_refs: is_istio,
            normalizes_paths: is_istio,
            appends_client_certificate: is_istio,
            translates_grpc_web: is_istio,
            reads_proxy_secrets_without_grant: is_istio,
            merges_services_by_name: is_istio,
        }
    }

    pub fn gateways(self) -> GatewayBehavior {
        let is_istio = self.is_istio();
        GatewayBehavior {
            selects_existing_pods: is_istio,
            acts_in_pod_namespace: is_istio,
            matches_sources_on_gateway: is_istio,
            orders_routes_by_age: is_istio,
            shares_routes_between_servers: is_istio,
            completes_short_hosts: is_istio,
            defaults_to_server_port: is_istio,
            redirect_keeps_port: is_istio,
            emulates_istio_classes: is_istio,
        }
    }
}
