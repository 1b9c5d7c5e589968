# For docs/tasks/canary.md: Flagger releases new versions of `stock` in west.
apiVersion: flagger.app/v1beta1
kind: Canary
metadata: {name: stock, namespace: store}
spec:
  targetRef: {apiVersion: apps/v1, kind: Deployment, name: stock}
  service: {port: 80, targetPort: 8080}
  analysis:
    interval: 15s
    # Flagger rolls back after this number of failed checks.
    threshold: 3
    stepWeight: 25
    maxWeight: 50
    metrics:
      - {name: request-success-rate, interval: 30s, thresholdRange: {min: 99}}
      - {name: request-duration, interval: 30s, thresholdRange: {max: 1000}}
