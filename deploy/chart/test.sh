#!/bin/sh
# Tests the chart. For each ci/*-values.yaml, it lints and renders the chart, validates the objects with kubeconform, and
# applies them in dry-run mode to a kube-apiserver, in a namespace that enforces the restricted pod security standard. Then it
# installs, upgrades and uninstalls the chart with Helm 3 and 4, alone and beside the CRDs of another owner.
#
#   deploy/chart/test.sh
#
# deploy/setup/kubernetes.sh provides the programs. They run in a temporary directory and on free ports of 127.0.0.1.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$root/deploy/setup/common.sh"

need python3 openssl curl
bin=$("$root/deploy/setup/kubernetes.sh" etcd kube-apiserver kubectl helm helm3 kubeconform)
work=$(mktemp -d "${TMPDIR:-/tmp}/isthmus-chart.XXXXXX")
started=''
clean() {
    # SIGKILL, because an API server without etcd takes minutes to stop.
    # shellcheck disable=SC2086 # process numbers
    [ -z "$started" ] || kill -9 $started 2>/dev/null || true
    wait 2>/dev/null || true
    rm -rf "$work"
}
trap clean EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Three free ports.
ports=$(python3 -c 'import socket
s = [socket.socket() for _ in range(3)]
[x.bind(("127.0.0.1", 0)) for x in s]
print(*[x.getsockname()[1] for x in s])')
# shellcheck disable=SC2086 # numbers
set -- $ports
cd "$work"
openssl genrsa -out sa.key 2048 2>/dev/null
token=$(openssl rand -hex 16)
printf '%s,admin,1,system:masters\n' "$token" >tokens.csv
"$bin/etcd" --unsafe-no-fsync --data-dir etcd --listen-client-urls "http://127.0.0.1:$1" --advertise-client-urls "http://127.0.0.1:$1" \
    --listen-peer-urls "http://127.0.0.1:$2" --initial-advertise-peer-urls "http://127.0.0.1:$2" \
    --initial-cluster "default=http://127.0.0.1:$2" >etcd.log 2>&1 &
started="$started $!"
"$bin/kube-apiserver" --etcd-servers "http://127.0.0.1:$1" --cert-dir certs --bind-address 127.0.0.1 --secure-port "$3" \
    --service-cluster-ip-range 10.96.0.0/16 --service-account-issuer https://kubernetes.default.svc \
    --service-account-key-file sa.key --service-account-signing-key-file sa.key --authorization-mode RBAC \
    --token-auth-file tokens.csv --disable-admission-plugins ServiceAccount >api.log 2>&1 &
started="$started $!"
kubectl() {
    "$bin/kubectl" --server "https://127.0.0.1:$port" --insecure-skip-tls-verify --token "$token" --kubeconfig /dev/null "$@"
}
port=$3 waited=0
until kubectl get --raw /readyz >/dev/null 2>&1 && kubectl get namespace default >/dev/null 2>&1; do
    [ "$waited" -lt 300 ] || fail "the API server does not become ready: $(tail -n 5 api.log)"
    waited=$((waited + 1))
    sleep 0.2
done
# stand_in KIND PLURAL GROUP VERSION: a CRD of another project, without its schema.
stand_in() {
    kubectl create -f - >/dev/null <<YAML
{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition, metadata: {name: $2.$3},
 spec: {group: $3, scope: Namespaced, names: {kind: $1, plural: $2}, versions: [{name: $4, served: true, storage: true,
   schema: {openAPIV3Schema: {type: object, description: foreign, x-kubernetes-preserve-unknown-fields: true}}}]}}
YAML
    kubectl wait --for=condition=Established "crd/$2.$3" --timeout 60s >/dev/null
}
stand_in PodMonitor podmonitors monitoring.coreos.com v1
stand_in PrometheusRule prometheusrules monitoring.coreos.com v1
stand_in Certificate certificates cert-manager.io v1
kubectl create namespace isthmus-system >/dev/null
kubectl label namespace isthmus-system pod-security.kubernetes.io/enforce=restricted pod-security.kubernetes.io/warn=restricted >/dev/null
kubectl get --raw /openapi/v2 | python3 "$here/schemas.py" schemas

problems=0
problem() {
    problems=$((problems + 1))
    printf 'test.sh: %s\n' "$1" >&2
}
for values in "$here"/ci/*-values.yaml; do
    name=$(basename "$values" -values.yaml)
    "$bin/helm" lint --quiet --strict "$here" --values "$values" >lint 2>&1 || problem "$name: helm lint: $(cat lint)"
    "$bin/helm" template isthmus "$here" --namespace isthmus-system --values "$values" >"$name.yaml" 2>render ||
        problem "$name: helm template: $(cat render)"
    "$bin/helm3" template isthmus "$here" --namespace isthmus-system --values "$values" >helm3.out 2>render ||
        problem "$name: helm 3 template: $(cat render)"
    [ "$(grep isthmus.dev/config: "$name.yaml")" = "$(grep isthmus.dev/config: helm3.out)" ] || problem "$name: the other Helm restarts pods"
    "$bin/kubeconform" -strict -skip CustomResourceDefinition,PodMonitor,PrometheusRule,Certificate \
        -schema-location 'schemas/{{ .ResourceKind }}{{ .KindSuffix }}.json' "$name.yaml" >conform 2>&1 ||
        problem "$name: kubeconform: $(cat conform)"
    # A hash can consist of digits.
    ! grep 'isthmus.dev/config: [^"]' "$name.yaml" || problem "$name: a hash has no quotes"
    # The restricted standard forbids hostPath, as documented in values.yaml.
    output=$(kubectl apply --server-side --dry-run=server --validate=strict -f "$name.yaml" 2>&1 >/dev/null | grep -v hostPath) || true
    [ -z "$output" ] || problem "$name: kubectl apply: $output"
done
for values in "$root"/deploy/installations/*/*-values.json; do
    "$bin/helm" template isthmus "$here" --values "$values" >/dev/null 2>render || problem "$values: helm template: $(cat render)"
done
# Invalid values and objects must be rejected. Otherwise, the checks above prove nothing.
refuse() {
    ! "$bin/helm" template isthmus "$here" --values "$here/ci/agent-values.yaml" "$@" >/dev/null 2>&1 || problem "helm accepts $*"
}
refuse --set cluster=Not_A_Label
refuse --set cluster=
refuse --set gateway.replicas=-1
refuse --set gatway.replicas=1
refuse --set servers=
refuse --set server.enabled=true
refuse --set 'gateway.importsFrom={10.0.0.1}'
[ "$(grep -c '^  externalTrafficPolicy: Local' full.yaml)" = 2 ] || problem "a Service ignores externalTrafficPolicy"
"$bin/helm" template isthmus "$here" --values "$here/ci/full-values.yaml" --show-only templates/network.yaml \
    --set 'networkPolicy.enabled=true,networkPolicy.nodeRanges={192.0.2.0/24}' >network.yaml 2>render
[ "$(grep -A4 endPort network.yaml | grep -c -e namespaceSelector -e 192.0.2.0/24 -e 2001:db8::/64)" = 3 ] ||
    problem "the NetworkPolicy does not name the clients of imports"
refuse --set gateway.accessLog=yes
refuse --set gateway.proxyProtocol=true
# logs MODE ARGUMENT...: the east-west gateways have this access log.
logs() {
    expected=$1
    shift
    found=$("$bin/helm" template isthmus "$here" --values "$here/ci/agent-values.yaml" "$@" | sed -n 's/^ *access_log = "\(.*\)"/\1/p')
    [ "$found" = "$expected" ] || problem "the access log is '$found' with $*"
}
logs errors
logs all --set gateway.accessLog=all
logs off --set gateway.accessLog=false
for removed in compatibilityVersion=0.4 imports.addresses=vip imports.keepVips=false login.apiGroup=isthmus.dev globalDns.ownPods=false \
    server.drainsAreLastResort=false sidecars.clientAddress=pod ambient.clientAddress=pod podVips=auto exports.byLabel=auto; do
    "$bin/helm" template isthmus "$here" --values "$here/ci/agent-values.yaml" --set "$removed" 2>&1 | grep -q "$removed is removed: " ||
        problem "helm names no step for $removed"
done
clean_up_job() { "$bin/helm" template isthmus "$here" --values "$here/ci/agent-values.yaml" "$@" | grep 'name: isthmus-clean-up-'; }
[ "$(clean_up_job)" != "$(clean_up_job --set image.tag=next)" ] || problem "a new image changes the immutable pod of a Job"
clean_up_job --set dns.coredns=none >/dev/null || problem "without CoreDNS, no hook removes the failover endpoints"
# A copy of the chart, as dist.sh changes it.
cp -R "$here" published
printf 'annotations: {isthmus.dev/published-image: isthmus}\n' >>published/Chart.yaml
# captures_with TAG CHART [FLAG...]
captures_with() {
    tag=$1
    shift
    "$bin/helm" template isthmus "$@" --values "$here/ci/agent-values.yaml" --set sidecars.enabled=true |
        grep -q "capture_image = \".*:$tag\"" || problem "with $*, the init container lacks the image with the tag $tag"
}
captures_with '[0-9.]*-capture' published
captures_with '[0-9.]*' "$here"
captures_with '[0-9.]*' published --set image.repository=registry.example/isthmus
captures_with next published --set image.tag=next
captures_with own "$here" --set sidecars.captureImage=nft:own
refuse --set globalDns.enabled=true
for wrong in zone=example.com acmeZone=acme.global.example.com nameServer=ns3.example.com 'namespaces={edge,*}'; do
    refuse --values "$here/ci/global-dns-values.yaml" --set "globalDns.$wrong"
done
! grep -E 'global[-_](dns|hosts)' agent.yaml || problem "global DNS is on by default"
for line in 'externalTrafficPolicy: Local' '"port":15054,"protocol":"UDP"' 'responses_per_second = 1000000' \
    'acme_zone = "acme.example.com"' 'name: isthmus-global-dns-tcp' 'namespaces = ["edge"]'; do
    grep -qF "$line" global-dns.yaml || problem "global-dns: $line is missing"
done
"$bin/helm" template isthmus "$here" --values "$here/ci/full-values.yaml" --api-versions security.openshift.io/v1 \
    --set sidecars.capture=node,ambient.enabled=true,nodeNamespace=mesh-nodes --set-json 'nodeTolerations=[]' \
    --show-only templates/ambient.yaml --show-only templates/capture.yaml >nodes.yaml
! grep -E 'kube-system|Exists|system-node-critical' nodes.yaml || problem "a DaemonSet ignores nodeNamespace or nodeTolerations"
[ "$(grep -c securitycontextconstraints nodes.yaml)" = 2 ] || problem "a DaemonSet cannot run on OpenShift"
refuse --set agent.hostNetwork=true,sidecars.webhookPort=10250
refuse --set agent.hostNetwork=true,networkPolicy.enabled=true --set-json 'networkPolicy.adminFrom=[{"podSelector": {}}]'
"$bin/helm" template isthmus "$here" --values "$here/ci/full-values.yaml" --set sidecars.capture=node,ambient.enabled=true \
    --api-versions security.openshift.io/v1 >openshift.yaml
! grep -E '(runAsUser|runAsGroup|fsGroup): [1-9]' openshift.yaml || problem "a pod has a fixed user on OpenShift"
[ "$(grep -c '^      containers:' openshift.yaml)" = "$(grep -c 'nodeSelector: .*kubernetes.io/os.*linux' openshift.yaml)" ] ||
    problem "a pod does not select Linux nodes"
[ "$(grep -c 'admissions.enforcer/disabled' openshift.yaml)" = "$(grep -c '^kind: .*WebhookConfiguration' openshift.yaml)" ] ||
    problem "AKS changes the selectors of a webhook"
[ "$(grep -c 'loadBalancerIP: "192.0.2.53"' global-dns.yaml)" = 2 ] || problem "the Services of global DNS have different addresses"
# Flux omits symbolic links, and adds a revision to the version.
[ -z "$(find "$here" -type l)" ] || problem "the chart has a symbolic link"
"$bin/helm" package "$here" --version 1.0.0+4688807e0000 --destination flux >/dev/null
"$bin/helm" template isthmus flux/*.tgz --namespace isthmus-system --values "$here/ci/agent-values.yaml" |
    kubectl apply --server-side --dry-run=server -f - >flux.log 2>&1 || problem "a version with +: $(cat flux.log)"
# enables VALUES FEATURES: the values enable exactly these features and permissions.
enables() {
    "$bin/helm" template isthmus "$here" --values "$here/ci/print-values.yaml" --set "$1" >features.yaml 2>render ||
        problem "$1: helm template: $(cat render)"
    found=''
    for feature in 'sidecars=name: isthmus-sidecars' 'ambient=name: pods.ambient' 'cni=cni = ' 'nodes=name: isthmus-node' 'waypoints=waypoints = true' \
        'deployments=name: isthmus-ingress' 'secrets=resources: \[secrets[a-z, ]*\], verbs: \[get\]'; do
        if grep -q "${feature#*=}" features.yaml; then found="$found ${feature%%=*}"; fi
    done
    [ "$found" = " $2" ] || problem "$1 enables$found instead of $2"
}
enables sidecars.enabled=true 'sidecars'
enables sidecars.enabled=true,sidecars.capture=node 'sidecars nodes'
enables sidecars.readSecrets=true 'sidecars secrets'
enables ambient.enabled=true 'sidecars ambient cni nodes'
enables ambient.waypoints=true 'sidecars ambient cni nodes waypoints deployments'
enables ambient.machines=true 'sidecars ambient cni nodes secrets'
enables ingress.enabled=true 'sidecars deployments secrets'
enables ingress.enabled=true,ambient.enabled=true 'sidecars ambient cni nodes waypoints deployments secrets'
sed 's/runAsNonRoot: true/runAsNonRoot: false/' agent.yaml >root.yaml
kubectl apply --server-side --dry-run=server -f root.yaml 2>&1 | grep -q 'would violate PodSecurity' ||
    problem "the API server accepts a pod that runs as root"
sed 's/replicas: 2/replicaz: 2/' agent.yaml | "$bin/kubeconform" -strict -skip CustomResourceDefinition -schema-location 'schemas/{{ .ResourceKind }}{{ .KindSuffix }}.json' >/dev/null 2>&1 &&
    problem "kubeconform accepts an unknown field"

# release HELM ARGUMENT...: no controller runs here, so hooks would not end.
release() {
    program=$1
    shift
    "$bin/$program" --kube-apiserver "https://127.0.0.1:$port" --kube-insecure-skip-tls-verify --kube-token "$token" --kubeconfig /dev/null \
        --namespace isthmus-system "$@" --no-hooks >release.log 2>&1 || problem "$program $*: $(cat release.log)"
}
description() { kubectl get crd "$1" --ignore-not-found -o 'jsonpath={.spec.versions[0].schema.openAPIV3Schema.description}'; }
expect() { description "$2" | grep -q "^$3" || problem "$1: the CRD $2 has the description: $(description "$2")"; }
stand_in ServiceExport serviceexports multicluster.x-k8s.io v1alpha1
cp -RL "$here" next
sed -i 's/A FailoverPolicy /Upgraded /' next/files/crds/isthmus.dev_failoverpolicies.yaml
# A busy API server can leave a deleted CRD behind, and kubectl would wait for it forever. No resource needs the finalizer.
delete_crds() {
    kubectl delete crd --selector app.kubernetes.io/part-of=isthmus --wait=false >/dev/null
    for crd in $(kubectl get crd --selector app.kubernetes.io/part-of=isthmus -o name); do
        kubectl patch "$crd" --type=merge --patch '{"metadata": {"finalizers": null}}' >/dev/null 2>&1 || true
    done
    [ -z "$(kubectl get crd --selector app.kubernetes.io/part-of=isthmus -o name)" ] || problem "the CRDs of the chart remain"
}
for helm in helm3 helm; do
    release "$helm" install isthmus "$here" --values "$here/ci/agent-values.yaml" --set crds.about=false
    [ -z "$(description clusterproperties.about.k8s.io)" ] || problem "$helm: crds.about=false has no effect"
    release "$helm" upgrade isthmus next --reuse-values --set crds.about=true
    release "$helm" uninstall isthmus
    expect "$helm" failoverpolicies.isthmus.dev Upgraded
    expect "$helm" clusterproperties.about.k8s.io 'A ClusterProperty'
    expect "$helm" serviceexports.multicluster.x-k8s.io foreign
    delete_crds
done
# webhook_port PORT HELM-ARGUMENT...: the port of the webhook after this command.
webhook_port() {
    port_of_webhook=$1
    shift
    release helm "$@" isthmus "$here" --values "$here/ci/agent-values.yaml" --set-json 'crds={"isthmus": false, "multicluster": false,
        "about": false, "istioNetworking": false, "istioSecurity": false, "istioTelemetry": false}'
    kubectl --namespace isthmus-system get deployment/isthmus-agent configmap/isthmus-agent -o yaml >installed.yaml
    [ "$(grep -c -e "containerPort: $port_of_webhook" -e "webhook = .*:$port_of_webhook" installed.yaml)" = 2 ] ||
        problem "helm $*: the port of the webhook is not $port_of_webhook"
}
webhook_port 10250 install
webhook_port 15017 upgrade --set agent.hostNetwork=true
webhook_port 15018 upgrade --set sidecars.webhookPort=15018
for step in false=ClusterIP true=LoadBalancer; do
    release helm upgrade isthmus "$here" --reuse-values --set "connectivity.inbound=${step%=*}"
    [ "$(kubectl --namespace isthmus-system get service isthmus-gateway -o 'jsonpath={.spec.type}')" = "${step#*=}" ] ||
        problem "with connectivity.inbound=${step%=*}, the Service of the gateways is no ${step#*=}"
done
upgrade() {
    "$bin/helm" --kube-apiserver "https://127.0.0.1:$port" --kube-insecure-skip-tls-verify --kube-token "$token" --kubeconfig /dev/null \
        --namespace isthmus-system upgrade isthmus "$here" --reset-then-reuse-values --dry-run=server "$@" >upgrade.log 2>&1
}
# stops STEP ARGUMENT...: an upgrade fails, and names this step.
stops() {
    step=$1
    shift
    if upgrade "$@" || ! grep -q "$step" upgrade.log; then problem "helm upgrade $* does not stop with '$step': $(head -n 5 upgrade.log)"; fi
}
passes() { upgrade "$@" || problem "helm upgrade $*: $(cat upgrade.log)"; }
# The ConfigMap of release 0.5, in a cluster that was first installed with release 0.3.
kubectl --namespace isthmus-system patch configmap isthmus-agent --type=merge >/dev/null \
    --patch '{"metadata": {"annotations": {"isthmus.dev/compatibility-version": "0.3"}}, "data": {"agent.toml": ""}}'
stops exports.byLabel=off
passes --set exports.byLabel=off
passes --set exports.byLabel=namespaces
kubectl create -f - >/dev/null <<YAML
{apiVersion: v1, kind: Service, metadata: {name: import, namespace: default},
 spec: {type: LoadBalancer, loadBalancerClass: isthmus.dev/vip, ports: [{port: 80}]}}
YAML
stops imports.keepVips=false --set exports.byLabel=off
kubectl delete service import --namespace default >/dev/null
kubectl --namespace isthmus-system create configmap isthmus-server --from-literal server.toml= >/dev/null
stops server.drainsAreLastResort=true --set exports.byLabel=off,server.enabled=true \
    --set-json 'server.members=[{"id": 1, "api": "a.example:7400", "raft": "a.example:7401"}]'
kubectl --namespace isthmus-system label configmap isthmus-server app.kubernetes.io/version=0.4.0 >/dev/null
stops 'release 0.5 first, which is the commit 6616b36c' --set exports.byLabel=off
release helm uninstall isthmus
# Argo CD has no `lookup`, but passes the kinds of the cluster.
"$bin/helm" template isthmus "$here" --values "$here/ci/agent-values.yaml" --api-versions extensions.istio.io/v1alpha1/WasmPlugin 2>/dev/null |
    grep -q 'name: .*\.istio\.io$' && problem "the chart replaces the CRDs of Istio"
grep -q 'name: virtualservices.networking.istio.io$' agent.yaml || problem "helm template renders no CRDs"
[ "$problems" = 0 ] || fail "$problems problems"
say "the chart is valid with all $(ls "$here"/ci/*-values.yaml | wc -l) value files"
