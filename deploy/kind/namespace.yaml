# The system namespace of the lab enforces the restricted pod security standard.
apiVersion: v1
kind: Namespace
metadata:
  name: isthmus-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
---
# For the pods of Istio Gateways, with Istio's semantics.
apiVersion: v1
kind: Namespace
metadata:
  name: istio-system
