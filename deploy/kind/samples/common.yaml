# Deployed to every cluster: the namespace, a failover policy, the client pod `caller`, and `whoami`, which all clusters export.
apiVersion: v1
kind: Namespace
metadata:
  name: demo
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# Recovered endpoints receive requests after one second instead of 30.
apiVersion: isthmus.dev/v1alpha1
kind: FailoverPolicy
metadata:
  name: lab
  namespace: demo
spec:
  return: {afterSeconds: 1, overSeconds: 2}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: caller
  namespace: demo
spec:
  replicas: 1
  selector:
    matchLabels: {app: caller}
  template:
    metadata:
      labels: {app: caller}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: caller
          image: isthmus-sample:kind
          imagePullPolicy: Never
          command: [isthmus-lab, backend, --listen, "0.0.0.0:8080", --cluster, "@CLUSTER@", --service, caller, --pod, $(POD_NAME)]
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
  name: caller
  namespace: demo
spec:
  selector: {app: caller}
  ports:
    - {name: http, port: 80, targetPort: http, appProtocol: http}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: whoami
  namespace: demo
spec:
  replicas: 1
  selector:
    matchLabels: {app: whoami}
  template:
    metadata:
      labels: {app: whoami}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 2
      securityContext: {runAsNonRoot: true, runAsUser: 65532, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: whoami
          image: isthmus-sample:kind
          imagePullPolicy: Never
          command: [isthmus-lab, backend, --listen, "0.0.0.0:8080", --cluster, "@CLUSTER@", --service, whoami, --pod, $(POD_NAME)]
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
  name: whoami
  namespace: demo
spec:
  selector: {app: whoami}
  ports:
    - {name: http, port: 80, targetPort: http, appProtocol: http}
---
apiVersion: multicluster.x-k8s.io/v1beta1
kind: ServiceExport
metadata:
  name: whoami
  namespace: demo
