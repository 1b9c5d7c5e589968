# No proxy sees the datagrams for a pod with a sidecar, so the agent reports the policy.
apiVersion: v1
kind: Pod
metadata: {name: dns-1, namespace: demo, labels: {app: dns}}
spec:
  serviceAccountName: dns
  nodeName: b
status: {podIP: 10.1.0.4}
---
apiVersion: security.istio.io/v1
kind: AuthorizationPolicy
metadata: {name: dns, namespace: demo}
spec:
  selector: {matchLabels: {app: dns}}
