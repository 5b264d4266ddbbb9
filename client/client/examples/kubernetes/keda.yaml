# Scales a StatefulSet of staged_consumer to the number of pods that covers every partition.
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: billing
spec:
  scaleTargetRef:
    kind: StatefulSet
    name: billing
  minReplicaCount: 1
  maxReplicaCount: 16
  advanced:
    horizontalPodAutoscalerConfig:
      behavior:
        scaleDown:
          # A new pod reports no need for others until it has grown to its limit.
          stabilizationWindowSeconds: 600
  triggers:
    - type: prometheus
      metadata:
        serverAddress: http://prometheus.monitoring:9090
        query: max(max_over_time(pulsar_client_pods_needed{subscription="billing"}[1m]))
        threshold: "1"
        # Missing data must not scale in.
        ignoreNullValues: "false"
