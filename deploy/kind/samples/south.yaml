---
# A headless service whose pods have their own names, nodes-0 and nodes-1.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: nodes
  namespace: demo
spec:
  replicas: 2
  serviceName: nodes
  selector:
    matchLabels: {app: nodes}
  template:
    metadata:
      labels: {app: nodes}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: nodes
          image: isthmus-sample:kind
          imagePullPolicy: Never
          command: [isthmus-lab, backend, --listen, "0.0.0.0:8080", --cluster, "@CLUSTER@", --service, nodes, --pod, $(POD_NAME)]
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          ports:
            - {name: http, containerPort: 8080}
          # To make the pod unready: kubectl exec POD -- touch /tmp/not-ready
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 1
            timeoutSeconds: 5
            failureThreshold: 1
          securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: nodes
  namespace: demo
spec:
  clusterIP: None
  selector: {app: nodes}
  ports:
    - {name: http, port: 8080, targetPort: http, appProtocol: http}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: nodes
  namespace: demo
