{{- if not .Values.metadataStoreUrl }}
{{- $etcd := list . "etcd" }}
{{- $name := include "hulse.name" $etcd }}
{{- $domain := include "hulse.domain" $etcd }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $installed (ne (int $installed.spec.replicas) (int .Values.etcd.replicas)) }}
{{- fail (printf "etcd.replicas is %d and cannot be changed: new members would form a second, empty etcd cluster" (int $installed.spec.replicas)) }}
{{- end }}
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
            - --auto-compaction-retention={{ .Values.etcd.compactionRetention }}
            - --quota-backend-bytes={{ int64 .Values.etcd.quotaBytes }}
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
          {{- include "hulse.containerSecurity" . | nindent 10 }}
  volumeClaimTemplates: {{- include "hulse.volumeClaim" .Values.etcd | nindent 4 }}
{{- end }}
