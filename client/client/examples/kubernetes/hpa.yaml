# The same without KEDA. prometheus-adapter must serve this recording rule as an external metric:
#
#   - record: billing_pods_needed
#     expr: max(max_over_time(pulsar_client_pods_needed{subscription="billing"}[1m]))
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: billing
spec:
  scaleTargetRef:
    apiVersion: apps/v1
    kind: StatefulSet
    name: billing
  minReplicas: 1
  maxReplicas: 16
  behavior:
    scaleDown:
      stabilizationWindowSeconds: 600
  metrics:
    - type: External
      external:
        metric:
          name: billing_pods_needed
        target:
          type: AverageValue
          averageValue: "1"
