{{- /* Refuses the changes that would break an installed cluster. `helm template` cannot look that up. */}}
{{- $etcd := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "hulse.name" (list . "etcd")) }}
{{- if and $etcd (not .Values.metadataStoreUrl) }}
{{- /* The replicas of the stateful set can have been scaled; the list of members cannot. */}}
{{- range (first $etcd.spec.template.spec.containers).command }}
{{- $members := len (splitList "," .) }}
{{- if and (hasPrefix "--initial-cluster=" .) (ne $members (int $.Values.etcd.replicas)) }}
{{- fail (printf "etcd.replicas is %d and cannot be changed: new members would form a second, empty etcd cluster" $members) }}
{{- end }}
{{- end }}
{{- end }}

{{- $broker := list . "broker" }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "hulse.name" $broker) }}
{{- range (first .spec.template.spec.containers).env }}
{{- if and (eq .name "PULSAR_PREFIX_clusterName") (ne .value (toString $.Values.clusterName)) }}
{{- fail (printf "clusterName is %s and cannot be changed: the metadata has that name" .value) }}
{{- end }}
{{- if and (eq .name "PULSAR_PREFIX_advertisedAddress") (hasPrefix "$(POD_NAME)." .value) (ne .value (print "$(POD_NAME)." (include "hulse.domain" $broker))) }}
{{- fail "clusterDomain cannot be changed: ledgers name their bookies by it" }}
{{- end }}
{{- end }}
{{- end }}

{{- range $component := list "bookie" "etcd" }}
{{- with include "hulse.installedClaim" (list $ $component) | fromJson }}
{{- if ne (.storageClassName | default "") ((get $.Values $component).storageClass | default "") }}
{{- fail (printf "%s.storageClass cannot be changed: the volumes exist" $component) }}
{{- end }}
{{- end }}
{{- end }}
