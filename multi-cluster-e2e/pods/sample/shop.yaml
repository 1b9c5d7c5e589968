# What the tests add to the sample of the guide: a headless Service, a Job, and a pod that cannot have a sidecar.
apiVersion: v1
kind: Service
metadata: {name: pods, namespace: shop}
spec: {clusterIP: None, selector: {app: web}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: job, namespace: shop}
spec:
  template:
    spec:
      restartPolicy: Never
      containers:
        - name: job
          image: isthmus-sample:kind
          command: [sh, -c, "until curl -sS --fail http://web.shop/; do sleep 0.2; done"]
---
apiVersion: v1
kind: Pod
metadata: {name: on-the-node, namespace: shop}
spec:
  hostNetwork: true
  terminationGracePeriodSeconds: 0
  containers: [{name: app, image: "isthmus-sample:kind", command: [sleep, infinity]}]
