# The hosts of an entry are the cluster IP and the names of demo/web.
apiVersion: networking.istio.io/v1
kind: ServiceEntry
metadata: {name: names, namespace: team}
spec:
  hosts: [10.96.0.1, web.demo.svc.cluster.local, web.demo.svc.clusterset.local]
  ports: [{number: 80, name: http, protocol: HTTP}]
  resolution: STATIC
  endpoints: [{address: 198.51.100.2}]
