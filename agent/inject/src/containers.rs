//! The containers and the volume of the sidecar.

use k8s_openapi::api::core::v1::{self, Container, SecurityContext, Volume};

use crate::options::{PodOptions, amount};
use crate::probes::http_get;
use crate::resources::{DefaultResources, requirements};
use crate::{ProxyUser, Settings, bootstrap, capture};

/// The name of the container with Envoy.
pub const PROXY: &str = "isthmus-proxy";
/// The name of the init container that redirects connections.
pub(crate) const CAPTURE: &str = "isthmus-capture";
const VOLUME: &str = "isthmus-identity";
/// Threads of Envoy. The default is one per core of the node.
const CONCURRENCY: u8 = 2;
/// Each thread has its own connection pools, so more would cost too much memory.
const MAX_GATEWAY_THREADS: u8 = 32;
/// On a saturated node, a working Envoy needs seconds to respond. That must not take its pod out of
/// the Services.
const PROBE_TIMEOUT_SECONDS: i32 = 10;

/// Redirects the connections of the pod, and exits.
pub(crate) fn capture(image: &str, options: &PodOptions, user: ProxyUser) -> Container {
    Container {
        name: CAPTURE.into(),
        image: Some(image.into()),
        command: Some(vec!["nft".into()]),
        args: Some(vec![capture::rules(options, user.uid)]),
        resources: Some(requirements([
            ("cpu", "10m", "1"),
            ("memory", "16Mi", "64Mi"),
        ])),
        security_context: Some(security_context(
            ProxyUser { uid: 0, gid: 0 },
            Some("NET_ADMIN"),
        )),
        ..Default::default()
    }
}

/// Envoy as a sidecar, or for a Gateway. A sidecar starts before all other containers, and stops
/// after them (`restartPolicy: Always`).
pub(crate) fn proxy(settings: &Settings, options: &PodOptions, pod: &bootstrap::Pod) -> Container {
    let is_gateway = pod.is_gateway;

    let started_port = if is_gateway {
        bootstrap::READY_PORT
    } else {
        capture::STARTED_PORT
    };

    let resources = if is_gateway {
        DefaultResources::default().of_gateway(&settings.resources, options)
    } else {
        settings.resources.of_sidecar(options)
    };

    let threads = match options.concurrency {
        Some(threads) => threads.get(),
        None if is_gateway => gateway_threads(&resources),
        None => CONCURRENCY,
    };

    Container {
        name: PROXY.into(),
        image: Some(settings.proxy_image.clone()),
        restart_policy: (!is_gateway).then(|| "Always".into()),
        command: Some(vec!["envoy".into()]),
        args: Some(proxy_args(settings, options, pod, threads)),
        env: Some(proxy_env(settings)),
        ports: Some(vec![v1::ContainerPort {
            name: Some("isthmus-metrics".into()),
            container_port: bootstrap::METRICS_PORT.into(),
            ..Default::default()
        }]),
        // The other containers start when Envoy has its first configuration, and connections are
        // redirected.
        startup_probe: Some(ready_probe(started_port, 1, 600)),
        // A hung Envoy takes its pod out of the Services, and is restarted after a minute.
        readiness_probe: Some(ready_probe(bootstrap::READY_PORT, 2, 3)),
        liveness_probe: Some(ready_probe(bootstrap::READY_PORT, 10, 6)),
        resources: Some(resources),
        security_context: Some(security_context(settings.user, None)),
        volume_mounts: Some(vec![v1::VolumeMount {
            name: VOLUME.into(),
            mount_path: bootstrap::DIRECTORY.into(),
            read_only: Some(true),
            ..Default::default()
        }]),
        ..Default::default()
    }
}

/// One for each whole core of a higher CPU limit.
pub(crate) fn gateway_threads(resources: &v1::ResourceRequirements) -> u8 {
    let limit = resources
        .limits
        .as_ref()
        .and_then(|limits| limits.get("cpu"));
    let cores = limit.and_then(|limit| amount(&limit.0)).unwrap_or_default();
    let threads = (CONCURRENCY..=MAX_GATEWAY_THREADS).rfind(|threads| f64::from(*threads) <= cores);
    threads.unwrap_or(CONCURRENCY)
}

fn proxy_args(
    settings: &Settings,
    options: &PodOptions,
    pod: &bootstrap::Pod,
    threads: u8,
) -> Vec<String> {
    let args: [&[&str]; _] = [
        &["--config-yaml", &bootstrap::render(settings, pod)],
        &["--concurrency", &threads.to_string()],
        &["--disable-hot-restart"],
        // Only for connections that must end, such as those of revoked identities. The default is
        // 10 minutes.
        &["--drain-time-s", "5"],
        &[
            "--log-level",
            options.log_level.as_deref().unwrap_or("warning"),
        ],
        // It warns about stable parts of the API that are marked as unfinished.
        &["--component-log-level", "misc:error"],
    ];

    args.concat().into_iter().map(String::from).collect()
}

fn proxy_env(settings: &Settings) -> Vec<v1::EnvVar> {
    let mut env = vec![
        env_from_field("POD_NAME", "metadata.name"),
        env_from_field("POD_IP", "status.podIP"),
        env_from_field("POD_IPS", "status.podIPs"),
    ];

    if settings.telemetry {
        env.extend([
            env_from_field("POD_NAMESPACE", "metadata.namespace"),
            env_from_field("SERVICE_ACCOUNT", "spec.serviceAccountName"),
        ]);
    }

    env
}

fn env_from_field(name: &str, path: &str) -> v1::EnvVar {
    let field_ref = Some(v1::ObjectFieldSelector {
        field_path: path.into(),
        api_version: None,
    });
    let value_from = Some(v1::EnvVarSource {
        field_ref,
        ..Default::default()
    });

    v1::EnvVar {
        name: name.into(),
        value: None,
        value_from,
    }
}

fn ready_probe(port: u16, period_seconds: i32, failures: i32) -> v1::Probe {
    v1::Probe {
        http_get: Some(http_get("/ready", port)),
        period_seconds: Some(period_seconds),
        timeout_seconds: Some(PROBE_TIMEOUT_SECONDS),
        failure_threshold: Some(failures),
        ..Default::default()
    }
}

pub(crate) fn security_context(user: ProxyUser, capability: Option<&str>) -> SecurityContext {
    let add = capability.map(|name| vec![name.into()]);
    SecurityContext {
        run_as_user: Some(user.uid.into()),
        run_as_group: Some(user.gid.into()),
        run_as_non_root: Some(user.uid != 0),
        read_only_root_filesystem: Some(true),
        allow_privilege_escalation: Some(false),
        capabilities: Some(v1::Capabilities {
            drop: Some(vec!["ALL".into()]),
            add,
        }),
        seccomp_profile: Some(v1::SeccompProfile {
            type_: "RuntimeDefault".into(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// The token that proves the pod's service account, and the CA certificates for the agent.
pub(crate) fn volume(settings: &Settings) -> Volume {
    let token = v1::ServiceAccountTokenProjection {
        path: "token".into(),
        audience: Some("isthmus-agent".into()),
        expiration_seconds: Some(3600),
    };

    let ca = v1::ConfigMapProjection {
        name: settings.ca_config_map.clone(),
        ..Default::default()
    };

    let sources = vec![
        v1::VolumeProjection {
            service_account_token: Some(token),
            ..Default::default()
        },
        v1::VolumeProjection {
            config_map: Some(ca),
            ..Default::default()
        },
    ];

    // Readable by Envoy, which does not run as the pod's user.
    let projected = v1::ProjectedVolumeSource {
        default_mode: Some(0o444),
        sources: Some(sources),
    };

    Volume {
        name: VOLUME.into(),
        projected: Some(projected),
        ..Default::default()
    }
}
