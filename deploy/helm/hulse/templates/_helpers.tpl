{{/* The templates that take a list expect the root context and a component: etcd, bookie or broker. */}}

{{- define "hulse.name" -}}
{{ (first .).Release.Name | trunc 40 | trimSuffix "-" }}-{{ last . }}
{{- end }}

{{/* The DNS domain of a component's pods. */}}
{{- define "hulse.domain" -}}
{{ include "hulse.name" . }}.{{ (first .).Release.Namespace }}.svc.{{ (first .).Values.clusterDomain }}
{{- end }}

{{- define "hulse.labels" -}}
app.kubernetes.io/name: hulse
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{- define "hulse.metadataStoreUrl" -}}
{{- if .Values.metadataStoreUrl -}}
{{ .Values.metadataStoreUrl }}
{{- else -}}
{{- $etcd := list . "etcd" -}}
{{- $urls := list -}}
{{- range until (int .Values.etcd.replicas) -}}
{{- $urls = append $urls (printf "http://%s-%d.%s:2379" (include "hulse.name" $etcd) . (include "hulse.domain" $etcd)) -}}
{{- end -}}
etcd:{{ join "," $urls }}
{{- end -}}
{{- end }}

{{/* Environment variables for a map of settings. Helm would print large numbers with an exponent. */}}
{{- define "hulse.settings" -}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
{{- range $key, $value := . }}
- name: PULSAR_PREFIX_{{ $key }}
  value: {{ if kindIs "float64" $value }}{{ toJson $value | quote }}{{ else }}{{ toString $value | quote }}{{ end }}
{{- end }}
{{- end }}

{{- define "hulse.pod" -}}
{{- $values := (first .).Values -}}
automountServiceAccountToken: {{ and (eq (last .) "broker") (eq (toString $values.broker.automountServiceAccountToken) "true") }}
enableServiceLinks: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
securityContext:
  runAsNonRoot: true
  runAsUser: 10000
  fsGroup: 10000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
affinity:
  podAntiAffinity:
    {{- if $values.requireSeparateNodes }}
    requiredDuringSchedulingIgnoredDuringExecution:
      - topologyKey: kubernetes.io/hostname
        labelSelector:
          matchLabels: {{- include "hulse.labels" . | nindent 12 }}
    {{- else }}
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- include "hulse.labels" . | nindent 14 }}
    {{- end }}
{{- end }}

{{- define "hulse.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/* The path of metadataStoreSecret's file, or nothing. */}}
{{- define "hulse.storeFile" -}}
{{ if .Values.metadataStoreSecret }}/etc/hulse/metadata-store/config{{ end }}
{{- end }}

{{/* These two take the root context and a list, and add metadataStoreSecret to the list. */}}
{{- define "hulse.volumeMounts" -}}
{{- $mount := dict "name" "metadata-store" "mountPath" "/etc/hulse/metadata-store" "readOnly" true -}}
{{ toJson (empty (first .).Values.metadataStoreSecret | ternary (last .) (append (last .) $mount)) }}
{{- end }}

{{- define "hulse.volumes" -}}
{{- $secret := (first .).Values.metadataStoreSecret -}}
{{- $volume := dict "name" "metadata-store" "secret" (dict "secretName" $secret) -}}
{{ toJson (empty $secret | ternary (last .) (append (last .) $volume)) }}
{{- end }}

{{- define "hulse.volumeClaim" -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with .storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests: {storage: {{ quote .storage }}}
{{- end }}

{{/* A component's headless service and its disruption budget. */}}
{{- define "hulse.serviceAndBudget" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "hulse.name" . }}
  labels: {{- include "hulse.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Pods reach each other before they are ready, and while they stop.
  publishNotReadyAddresses: true
  selector: {{- include "hulse.labels" . | nindent 4 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "hulse.name" . }}
  labels: {{- include "hulse.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "hulse.labels" . | nindent 6 }}
{{- end }}

{{/* A stateful set up to its pod's own fields. */}}
{{- define "hulse.statefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "hulse.name" . }}
  labels: {{- include "hulse.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "hulse.name" . }}
  replicas: {{ (get (first .).Values (last .)).replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "hulse.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "hulse.labels" . | nindent 8 }}
    spec:
      {{- include "hulse.pod" . | nindent 6 }}
{{- end }}
