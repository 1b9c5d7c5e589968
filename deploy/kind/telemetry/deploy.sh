#!/bin/sh
# Adds Prometheus, Jaeger and a sample with sidecars to a kind lab that has the chart values of values.yaml.
set -eu
telemetry=$(cd "$(dirname "$0")" && pwd)
here=${telemetry%/*}
. "$here/lib.sh"
use_lab

# These builds contain their web interfaces, unlike those of Debian and of `go install`.
build_telemetry_image() (
    downloads=$(mktemp -d)
    trap 'rm -rf "$downloads"' EXIT
    from_conda "$downloads" prometheus prometheus=2.34.0=ha8f183a_0 e74718d1d93878f66bb1176c63c9a252f66ce5411e81c09478c0576a80af2cea
    from_conda "$downloads" jaeger-all-in-one jaeger-all-in-one=1.31.0=ha770c72_0 2185a2380fc47100844a4aee37b88c48058d8772bbd40102971f4ea5c6da8800
    static_image isthmus-observability:kind "$downloads/prometheus" "$downloads/jaeger-all-in-one"
)

# Pods cannot reach those of other clusters. So each cluster has a Prometheus, and the others write to the one in east.
deploy_telemetry_to() {
    if [ "$1" = east ]; then
        role='rule_files: [/etc/rules/*.yaml]'
    else
        role='remote_write: [{url: "http://prometheus.observability.svc.clusterset.local:9090/api/v1/write"}]'
    fi
    sed "s/@CLUSTER@/$1/; s|@ROLE@|$role|" "$telemetry/prometheus.yaml" | in_cluster "$1" apply -f - >/dev/null
    in_cluster "$1" -n observability create configmap rules --from-file "$root/deploy/alerts" --dry-run=client -o yaml |
        in_cluster "$1" apply -f - >/dev/null
    [ "$1" != east ] || in_cluster east apply -f "$telemetry/collectors.yaml" >/dev/null
    namespaces=observability
    if [ -f "$telemetry/store-$1.yaml" ]; then
        in_cluster "$1" apply -f "$telemetry/store-$1.yaml" >/dev/null
        namespaces='observability store'
    fi
    for namespace in $namespaces; do
        in_cluster "$1" -n "$namespace" wait --for=condition=Available deployment --all --timeout 180s >/dev/null ||
            fail "the namespace $namespace of $1 is not ready: $(in_cluster "$1" -n "$namespace" get pods)"
    done
}

began=$(now)
image=$(build_telemetry_image)
load_images "$image"
# shellcheck disable=SC2086 # names
at_once deploy_telemetry_to $clusters
done_in "$began" "Prometheus, Jaeger and the sample in the namespace store are ready"
