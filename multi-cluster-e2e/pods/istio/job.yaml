# A Job whose script was written for the sidecar of Istio.
apiVersion: batch/v1
kind: Job
metadata: {name: harvest, namespace: orchard}
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      terminationGracePeriodSeconds: 1
      containers:
        - name: app
          image: isthmus-workload:kind
          command:
            - sh
            - -exc
            - |
              until curl -sf 127.0.0.1:15021/healthz/ready; do sleep 1; done
              curl -sSf 127.0.0.1:15020/healthz/ready
              curl -sSf 127.0.0.1:15020/stats/prometheus | grep -c '^envoy_'
              curl -sSf ledger:9080
              curl -sSf -X POST 127.0.0.1:15020/quitquitquit
