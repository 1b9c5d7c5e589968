# A pod that complies with the restricted pod security standard, as its namespace requires, and calls itself.
apiVersion: v1
kind: Service
metadata: {name: restricted, namespace: demo}
spec:
  selector: {app: restricted}
  ports: [{name: http, port: 80, targetPort: 8080}]
---
apiVersion: v1
kind: Pod
metadata:
  name: restricted
  namespace: demo
  labels: {app: restricted, isthmus.dev/inject: enabled}
spec:
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
  containers:
    - name: app
      image: isthmus-sample:kind
      command: [isthmus-lab, backend, --listen, "0.0.0.0:8080", --cluster, west, --service, restricted, --pod, restricted]
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
