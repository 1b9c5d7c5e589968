# The Prometheus of one cluster. deploy.sh fills in the cluster and its role.
apiVersion: v1
kind: Namespace
metadata: {name: observability}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus, namespace: observability}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: prometheus}
rules: [{apiGroups: [""], resources: [pods], verbs: [get, list, watch]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: prometheus}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: prometheus}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: observability}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prometheus, namespace: observability}
data:
  prometheus.yml: |
    global: {scrape_interval: 5s, evaluation_interval: 10s}
    @ROLE@
    scrape_configs:
      - job_name: isthmus
        kubernetes_sd_configs: [{role: pod}]
        relabel_configs:
          # Sidecars and ingress gateways, or the components of Isthmus.
          - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
            regex: .*;isthmus-metrics|isthmus-(agent|gateway|server);http
            action: keep
          - {source_labels: [__meta_kubernetes_namespace], target_label: namespace}
          - {source_labels: [__meta_kubernetes_pod_name], target_label: pod}
          - {target_label: cluster, replacement: "@CLUSTER@"}
          # The metrics of servers have their own label.
          - {source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name], regex: isthmus-server, target_label: cluster, replacement: ""}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus, namespace: observability}
spec:
  selector: {matchLabels: {app: prometheus}}
  template:
    metadata: {labels: {app: prometheus}}
    spec:
      serviceAccountName: prometheus
      containers:
        - name: prometheus
          image: isthmus-observability:kind
          command: [prometheus, --config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/data, --web.enable-remote-write-receiver]
          readinessProbe: {httpGet: {path: /-/ready, port: 9090}, timeoutSeconds: 5}
          resources: {requests: {cpu: 50m}}
          volumeMounts: [{name: config, mountPath: /etc/prometheus}, {name: rules, mountPath: /etc/rules}, {name: data, mountPath: /data}]
      volumes: [{name: config, configMap: {name: prometheus}}, {name: rules, configMap: {name: rules}}, {name: data, emptyDir: {}}]
---
apiVersion: v1
kind: Service
metadata: {name: prometheus, namespace: observability}
spec:
  selector: {app: prometheus}
  ports: [{name: http, port: 9090}]
