# All namespaces require mTLS.
apiVersion: security.istio.io/v1
kind: PeerAuthentication
metadata: {name: default, namespace: isthmus-system}
spec:
  mtls: {mode: STRICT}
