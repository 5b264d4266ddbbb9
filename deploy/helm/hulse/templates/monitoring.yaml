{{- $monitoring := .Values.monitoring | default dict }}
{{- if $monitoring.podMonitors }}
{{- range $component := list "broker" "bookie" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "hulse.name" (list $ $component) }}
  labels: {{ toJson $monitoring.labels }}
spec:
  selector:
    matchLabels: {{- include "hulse.labels" (list $ $component) | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      # Brokers set the labels cluster and namespace themselves.
      honorLabels: true
      {{- if and $monitoring.tokenSecret (eq $component "broker") }}
      authorization:
        credentials: {name: {{ quote $monitoring.tokenSecret }}, key: token}
      {{- end }}
      relabelings:
        - {targetLabel: job, replacement: hulse-{{ $component }}}
        - {targetLabel: cluster, replacement: {{ quote $.Values.clusterName }}}
        - {targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- end }}
{{- if $monitoring.alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "hulse.name" (list . "alerts") }}
  labels: {{ toJson $monitoring.labels }}
spec: {{- .Files.Get "monitoring/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "hulse.name" (list . "dashboard") }}
  labels: {grafana_dashboard: "1"}
data:
  hulse.json: {{ .Files.Get "monitoring/dashboard.json" | toJson }}
{{- end }}
