{{- $broker := list . "broker" }}
{{- $settings := dict
  "clusterName" .Values.clusterName
  "metadataStoreUrl" (include "hulse.metadataStoreUrl" .)
  "advertisedAddress" (print "$(POD_NAME)." (include "hulse.domain" $broker))
  "brokerServicePort" 6650
  "webServicePort" 8080 }}
{{- with include "hulse.storeFile" . }}{{ $_ := set $settings "metadataStoreConfigPath" . }}{{ end }}
{{ include "hulse.serviceAndBudget" $broker }}
---
# The service for clients. It has only the ready brokers.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "hulse.name" (list . "pulsar") }}
  labels: {{- include "hulse.labels" $broker | nindent 4 }}
  {{- with (.Values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  {{- with (.Values.service).type }}
  type: {{ . }}
  {{- end }}
  selector: {{- include "hulse.labels" $broker | nindent 4 }}
  ports:
    - {name: pulsar, port: 6650, targetPort: pulsar}
    - {name: http, port: 8080, targetPort: http}
---
{{ include "hulse.statefulSet" $broker }}
      # Longer than brokerShutdownTimeoutMs, in which a broker hands over its bundles.
      terminationGracePeriodSeconds: 70
      containers:
        - name: broker
          image: {{ .Values.image | quote }}
          command: [hulse, broker]
          env:
            {{- include "hulse.mergedSettings" (list $settings .Values.broker.settings) | nindent 12 }}
            {{- with .Values.broker.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: pulsar, containerPort: 6650}
            - {name: http, containerPort: 8080}
          # The ports open after the cluster has been initialized.
          startupProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
            failureThreshold: 900
          readinessProbe:
            {{- if eq (toString .Values.broker.settings.authenticationEnabled) "true" }}
            # The readiness check would need credentials.
            tcpSocket: {port: pulsar}
            {{- else }}
            # The health check also fails while the bookies are full, when consumers must get through.
            httpGet: {path: /admin/v2/brokers/ready, port: http}
            {{- end }}
            periodSeconds: 5
            timeoutSeconds: 5
          # The health check fails while the metadata store does, which a restart would not repair.
          livenessProbe:
            tcpSocket: {port: http}
            failureThreshold: 12
          resources: {{ toJson .Values.broker.resources }}
          volumeMounts: {{ include "hulse.volumeMounts" (list . .Values.broker.volumeMounts) }}
          {{- include "hulse.container" . | nindent 10 }}
      volumes: {{ include "hulse.volumes" (list . .Values.broker.volumes) }}
