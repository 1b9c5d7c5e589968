# One pod accepts no mTLS.
apiVersion: security.istio.io/v1
kind: PeerAuthentication
metadata: {name: web, namespace: demo}
spec:
  selector: {matchLabels: {version: v2}}
  mtls: {mode: DISABLE}
