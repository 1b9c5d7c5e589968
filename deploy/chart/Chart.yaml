apiVersion: v2
name: isthmus
description: Connects a cluster to an Isthmus clusterset. Optionally runs a federation server
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.29.0-0"
keywords: [multi-cluster, mcs, service-mesh]
