# A cluster behind NAT, with relays and an HTTP proxy.
cluster: shop
clusterset: lab
servers: ["fed.example:443"]
connectivity:
  inbound: false
  relays: [east, shop, south]
  privateGateways: ["10.0.0.5:15443", "[fd00::5]:15443"]
httpProxy:
  url: http://user:secret-1@proxy.example:3128
  noProxy: [10.0.0.0/8, .corp.example]
gateway:
  service:
    annotations: {service.beta.kubernetes.io/aws-load-balancer-type: external}
    loadBalancerSourceRanges: [10.0.0.0/8]
networkPolicy: {enabled: true}
