{{- if not .Values.metadataStoreUrl }}
{{- $etcd := list . "etcd" }}
{{- $name := include "hulse.name" $etcd }}
{{- $domain := include "hulse.domain" $etcd }}
{{- $members := list }}
{{- range until (int .Values.etcd.replicas) }}
{{- $members = append $members (printf "%s-%d=http://%s-%d.%s:2380" $name . $name . $domain) }}
{{- end }}
{{ include "hulse.serviceAndBudget" $etcd }}
---
{{ include "hulse.statefulSet" $etcd }}
      containers:
        - name: etcd
          image: {{ .Values.etcd.image | quote }}
          command:
            - etcd
            - --name=$(POD_NAME)
            - --data-dir=/var/lib/etcd/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --advertise-client-urls=http://$(POD_NAME).{{ $domain }}:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --initial-advertise-peer-urls=http://$(POD_NAME).{{ $domain }}:2380
            - --initial-cluster={{ join "," $members }}
            - --initial-cluster-token={{ $name }}
            - --election-timeout=500
            - --heartbeat-interval=50
            {{- /* `helm upgrade --reuse-values` leaves out the defaults of newer values. */}}
            - --auto-compaction-retention={{ dig "compactionRetention" "1h" .Values.etcd }}
            - --quota-backend-bytes={{ .Values.etcd.quotaBytes | default 2147483648 | int64 }}
          env: {{- include "hulse.settings" dict | nindent 12 }}
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
          # A full etcd counts as ready, or the update that raises its quota would never proceed.
          readinessProbe:
            httpGet: {path: "/health?exclude=NOSPACE", port: client}
            timeoutSeconds: 5
          # /health fails without a quorum, which a restart would not bring back.
          livenessProbe:
            tcpSocket: {port: client}
            failureThreshold: 30
          resources: {{ toJson .Values.etcd.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
          {{- include "hulse.container" . | nindent 10 }}
  volumeClaimTemplates: {{- include "hulse.volumeClaim" $etcd | nindent 4 }}
{{- end }}
