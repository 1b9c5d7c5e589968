apiVersion: install.istio.io/v1alpha1
kind: IstioOperator
metadata: {name: lab}
spec:
  profile: demo
  components:
    ingressGateways:
      - {name: istio-ingressgateway, enabled: true, k8s: {service: {type: NodePort}}}
  meshConfig:
    defaultConfig:
      gatewayTopology: {numTrustedProxies: 1}
    extensionProviders:
      - name: doorman
        envoyExtAuthzHttp:
          service: doorman.e2e-plain.svc.cluster.local
          port: 9080
          pathPrefix: /check
          includeRequestHeadersInCheck: [end-user]
