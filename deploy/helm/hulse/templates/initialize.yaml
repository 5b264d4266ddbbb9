{{- /*
Every revision has the job, because an upgrade may follow a failed install. It cannot be a hook:
those run before etcd exists or, with --wait, after the brokers are ready. A job cannot be changed
or run again, so each gets its own name, also under `helm template`, whose revision is always 1.
*/}}
{{- $suffix := list .Release.Revision .Chart.Version .Values | toJson | sha256sum | trunc 8 }}
{{- $job := list . "initialize" }}
{{- $service := include "hulse.domain" (list . "pulsar") }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "hulse.name" $job }}-{{ $suffix }}
  labels: {{- include "hulse.labels" $job | nindent 4 }}
spec:
  # Each attempt waits 30 s for the metadata store.
  backoffLimit: 30
  template:
    metadata: {{- include "hulse.podMetadata" $job | nindent 6 }}
    spec:
      {{- include "hulse.pod" $job | nindent 6 }}
      restartPolicy: OnFailure
      containers:
        - name: initialize
          image: {{ .Values.image | quote }}
          command:
            - hulse
            - initialize-cluster-metadata
            - --only-if-new
            - {{ print "--cluster=" .Values.clusterName | quote }}
            - {{ print "--metadata-store=" (include "hulse.metadataStoreUrl" .) | quote }}
            - --web-service-url=http://{{ $service }}:8080
            - --broker-service-url=pulsar://{{ $service }}:6650
            {{- with include "hulse.storeFile" . }}
            - --metadata-store-config-path={{ . }}
            {{- end }}
          volumeMounts: {{ include "hulse.volumeMounts" (list . list) }}
          {{- with .Values.jobResources }}
          resources: {{ toJson . }}
          {{- end }}
          {{- include "hulse.container" . | nindent 10 }}
      volumes: {{ include "hulse.volumes" (list . list) }}
