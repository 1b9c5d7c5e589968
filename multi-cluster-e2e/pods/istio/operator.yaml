apiVersion: install.istio.io/v1alpha1
kind: IstioOperator
metadata: {name: lab}
spec:
  profile: demo
  components:
    ingressGateways:
      - name: istio-ingressgateway
        enabled: true
        k8s:
          service:
            type: NodePort
            # Kubernetes selects other node ports than these, as long as it can.
            ports:
              - {name: status-port, port: 15021, nodePort: 30021}
              - {name: http2, port: 80, targetPort: 8080, nodePort: 30080}
              - {name: https, port: 443, targetPort: 8443, nodePort: 30043}
  meshConfig:
    defaultConfig:
      gatewayTopology: {numTrustedProxies: 1}
    extensionProviders:
      - name: doorman
        envoyExtAuthzHttp:
          service: doorman.e2e-plain.svc.cluster.local
          port: 9080
          pathPrefix: /check
          includeRequestHeadersInCheck: [end-user, cookie]
          headersToUpstreamOnAllow: [authorization, "x-login-*"]
