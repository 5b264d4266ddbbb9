{{- $bookie := list . "bookie" }}
{{- $settings := dict
  "metadataServiceUri" (print "metadata-store:" (include "hulse.metadataStoreUrl" .))
  "advertisedAddress" (print "$(POD_NAME)." (include "hulse.domain" $bookie))
  "bookiePort" 3181
  "httpServerEnabled" true
  "httpServerPort" 8000 }}
{{- $ensemble := int (.Values.broker.settings.managedLedgerDefaultEnsembleSize | default 2) }}
{{- if lt (int .Values.bookie.replicas) $ensemble }}
{{- fail (printf "bookie.replicas must be at least the ensemble size, %d" $ensemble) }}
{{- end }}
{{- if gt (int .Values.broker.settings.managedLedgerDefaultAckQuorum | max (int .Values.broker.settings.managedLedgerDefaultWriteQuorum) | int) $ensemble }}
{{- fail (printf "the write and ack quorums must not exceed the ensemble size, %d" $ensemble) }}
{{- end }}
{{- with include "hulse.storeFile" . }}{{ $_ := set $settings "hulse.metadataStoreConfigPath" . }}{{ end }}
{{ include "hulse.serviceAndBudget" $bookie }}
---
{{ include "hulse.statefulSet" $bookie }}
      containers:
        - name: bookie
          image: {{ .Values.image | quote }}
          command: [hulse, bookie, --data-dir, /pulsar/data]
          env:
            {{- include "hulse.mergedSettings" (list $settings .Values.bookie.settings) | nindent 12 }}
            {{- with .Values.bookie.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: bookie, containerPort: 3181}
            - {name: http, containerPort: 8000}
          # HTTP is served after the cluster has been initialized and the log recovered.
          startupProbe:
            httpGet: {path: /heartbeat, port: http}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          readinessProbe:
            httpGet: {path: /api/v1/bookie/is_ready, port: http}
            timeoutSeconds: 5
          livenessProbe:
            httpGet: {path: /heartbeat, port: http}
            timeoutSeconds: 10
            failureThreshold: 6
          resources: {{ toJson .Values.bookie.resources }}
          {{- $data := dict "name" "data" "mountPath" "/pulsar/data" }}
          volumeMounts: {{ include "hulse.volumeMounts" (list . (prepend .Values.bookie.volumeMounts $data)) }}
          {{- include "hulse.container" . | nindent 10 }}
      volumes: {{ include "hulse.volumes" (list . .Values.bookie.volumes) }}
  volumeClaimTemplates: {{- include "hulse.volumeClaim" $bookie | nindent 4 }}
