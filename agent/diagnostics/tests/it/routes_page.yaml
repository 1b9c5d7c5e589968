kind: Service
metadata: {name: web}
spec: {clusterIP: 10.96.0.7, ports: [{name: http, port: 80}, {name: tcp, port: 5432}]}
---
kind: EndpointSlice
metadata: {name: web, labels: {kubernetes.io/service-name: web}}
addressType: IPv4
ports: [{name: http, port: 8080}, {name: tcp, port: 5432}]
endpoints: [{addresses: [10.0.1.1]}, {addresses: [10.0.1.2]}]
---
{kind: Pod, metadata: {name: v1, labels: {version: v1}}, spec: {serviceAccountName: web}, status: {podIP: 10.0.1.1}}
---
{kind: Pod, metadata: {name: v2, labels: {version: v2}}, spec: {serviceAccountName: web}, status: {podIP: 10.0.1.2}}
---
{kind: Pod, metadata: {name: client, labels: {app: client}}, spec: {serviceAccountName: web}, status: {podIP: 10.0.1.9}}
