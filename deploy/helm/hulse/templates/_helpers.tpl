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

{{/* Environment variables for the chart's own settings and the user's, which must not contradict them. */}}
{{- define "hulse.mergedSettings" -}}
{{- $own := first . -}}
{{- range $key, $value := last . -}}
{{- if and (hasKey $own $key) (ne (toString $value) (toString (get $own $key))) -}}
{{- fail (printf "settings cannot change %s, which the chart sets to %v" $key (get $own $key)) -}}
{{- end -}}
{{- end -}}
{{- include "hulse.settings" (merge $own (last . | default dict)) -}}
{{- end }}

{{/* Environment variables for a map of settings. */}}
{{- define "hulse.settings" -}}
- name: POD_NAME
  valueFrom:
    fieldRef: {fieldPath: metadata.name}
{{- include "hulse.variables" (list "PULSAR_PREFIX_" .) }}
{{- end }}

{{/* Takes a prefix and a map. `--set` turns a key with a dot into a map, and Helm would print large numbers with an exponent. */}}
{{- define "hulse.variables" -}}
{{- range $key, $value := last . }}
{{- if kindIs "map" $value }}
{{- include "hulse.variables" (list (print (first $) $key ".") $value) }}
{{- else }}
- name: {{ first $ }}{{ $key }}
  value: {{ if kindIs "float64" $value }}{{ toJson $value | quote }}{{ else if kindIs "slice" $value }}{{ join "," $value | quote }}{{ else }}{{ toString $value | quote }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{/* A component's options for its pods, or else the common ones. */}}
{{- define "hulse.options" -}}
{{- $values := (first .).Values -}}
{{- $own := get $values (last .) | default dict -}}
{{- $options := dict -}}
{{- range list "annotations" "podAnnotations" "podLabels" "podSecurityContext" "nodeSelector" "tolerations" "affinity" "topologySpreadConstraints" "priorityClassName" "serviceAccountName" -}}
{{- $_ := set $options . (get (hasKey $own . | ternary $own $values) .) -}}
{{- end -}}
{{ toJson $options }}
{{- end }}

{{- define "hulse.podMetadata" -}}
{{- $options := include "hulse.options" . | fromJson -}}
labels: {{ merge (include "hulse.labels" . | fromYaml) ($options.podLabels | default dict) | toJson }}
{{- with $options.podAnnotations }}
annotations: {{ toJson . }}
{{- end }}
{{- end }}

{{- define "hulse.pod" -}}
{{- $values := (first .).Values -}}
{{- $options := include "hulse.options" . | fromJson -}}
automountServiceAccountToken: {{ or (eq (last .) "resize") (and (eq (last .) "broker") (eq (toString $values.broker.automountServiceAccountToken) "true")) }}
enableServiceLinks: false
imagePullSecrets: {{ toJson $values.imagePullSecrets }}
{{- $security := dict "runAsNonRoot" true "runAsUser" 10000 "fsGroup" 10000 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault") }}
securityContext: {{ $options.podSecurityContext | default $security | toJson }}
{{- $affinity := $options.affinity | default dict }}
{{- $apart := $affinity.podAntiAffinity | default dict }}
{{- range $kind, $rules := include "hulse.antiAffinity" . | fromYaml }}
{{- $_ := set $apart $kind (concat $rules (get $apart $kind | default list)) }}
{{- end }}
affinity: {{ set $affinity "podAntiAffinity" $apart | toJson }}
{{- range $name := list "nodeSelector" "tolerations" "topologySpreadConstraints" "priorityClassName" }}
{{- with get $options $name }}
{{ $name }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- with eq (last .) "resize" | ternary (include "hulse.name" .) $options.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "hulse.antiAffinity" -}}
{{- if (first .).Values.requireSeparateNodes }}
requiredDuringSchedulingIgnoredDuringExecution:
  - topologyKey: kubernetes.io/hostname
    labelSelector:
      matchLabels: {{- include "hulse.labels" . | nindent 8 }}
{{- else }}
preferredDuringSchedulingIgnoredDuringExecution:
  - weight: 100
    podAffinityTerm:
      topologyKey: kubernetes.io/hostname
      labelSelector:
        matchLabels: {{- include "hulse.labels" . | nindent 10 }}
{{- end }}
{{- end }}

{{/* What all containers have in common. */}}
{{- define "hulse.container" -}}
{{- with .Values.imagePullPolicy -}}
imagePullPolicy: {{ . }}
{{ end -}}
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

{{/* The claim template that a component was installed with, if Helm can look it up. Kubernetes never changes it. */}}
{{- define "hulse.installedClaim" -}}
{{- $installed := lookup "apps/v1" "StatefulSet" (first .).Release.Namespace (include "hulse.name" .) -}}
{{ if $installed }}{{ toJson (first $installed.spec.volumeClaimTemplates).spec }}{{ else }}{}{{ end }}
{{- end }}

{{/* resize.yaml enlarges the claims themselves. */}}
{{- define "hulse.volumeClaim" -}}
{{- $own := get (first .).Values (last .) -}}
{{- $installed := include "hulse.installedClaim" . | fromJson -}}
- metadata: {name: data}
  spec:
    accessModes: [ReadWriteOnce]
    {{- with $own.storageClass }}
    storageClassName: {{ quote . }}
    {{- end }}
    resources:
      requests: {storage: {{ dig "resources" "requests" "storage" $own.storage $installed | quote }}}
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
  {{- with (include "hulse.options" . | fromJson).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  serviceName: {{ include "hulse.name" . }}
  replicas: {{ (get (first .).Values (last .)).replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "hulse.labels" . | nindent 6 }}
  template:
    metadata: {{- include "hulse.podMetadata" . | nindent 6 }}
    spec:
      {{- include "hulse.pod" . | nindent 6 }}
{{- end }}
