{{- /*
A stateful set keeps the claim template that it was installed with. If `storage` differs from that, this
hook gives it to each claim, also to those of added pods. Kubernetes refuses a smaller size.
*/}}
{{- $sizes := dict }}
{{- range $component := empty .Values.metadataStoreUrl | ternary (list "bookie" "etcd") (list "bookie") }}
{{- $own := get $.Values $component }}
{{- with include "hulse.installedClaim" (list $ $component) | fromJson }}
{{- if ne .resources.requests.storage (toString $own.storage) }}
{{- range until (int $own.replicas) }}
{{- $_ := set $sizes (printf "data-%s-%d" (include "hulse.name" (list $ $component)) .) $own.storage }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- if $sizes }}
{{- $job := list . "resize" }}
{{- $name := include "hulse.name" $job }}
{{- $hook := dict "helm.sh/hook" "post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := dict "name" $name "labels" (include "hulse.labels" $job | fromYaml) "annotations" $hook | toJson }}
apiVersion: v1
kind: ServiceAccount
metadata: {{ $metadata }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{ $metadata }}
rules:
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [patch], resourceNames: {{ keys $sizes | sortAlpha | toJson }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{ $metadata }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ quote .Release.Namespace }}}]
---
apiVersion: batch/v1
kind: Job
metadata: {{ $metadata }}
spec:
  # A new claim must be bound first.
  backoffLimit: 4
  template:
    metadata: {{- include "hulse.podMetadata" $job | nindent 6 }}
    spec:
      {{- include "hulse.pod" $job | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: resize
          image: {{ .Values.image | quote }}
          command:
            - bash
            - -ec
            - |
              cd /var/run/secrets/kubernetes.io/serviceaccount
              host=$KUBERNETES_SERVICE_HOST
              [[ $host != *:* ]] || host=[$host]
              for claim; do
                curl -sS --fail-with-body --cacert ca.crt -X PATCH -H "Authorization: Bearer $(<token)" \
                  -H "Content-Type: application/merge-patch+json" \
                  -d "{\"spec\": {\"resources\": {\"requests\": {\"storage\": \"${claim#*=}\"}}}}" \
                  "https://$host:$KUBERNETES_SERVICE_PORT/api/v1/namespaces/$(<namespace)/persistentvolumeclaims/${claim%=*}"
              done
            - resize
            {{- range $claim, $size := $sizes }}
            - {{ printf "%s=%v" $claim $size | quote }}
            {{- end }}
          {{- with .Values.jobResources }}
          resources: {{ toJson . }}
          {{- end }}
          {{- include "hulse.container" . | nindent 10 }}
{{- end }}
