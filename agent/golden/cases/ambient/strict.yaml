# An ambient pod requires mTLS.
apiVersion: security.istio.io/v1
kind: PeerAuthentication
metadata: {name: db, namespace: demo}
spec:
  selector: {matchLabels: {app: db}}
  mtls: {mode: STRICT}
