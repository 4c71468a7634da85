{{- /* monitor.values: the operator's values overridden by `monitor`, so that the ledger, namespaces, registry,
       scheduling and scraping are configured only once. */ -}}
{{- define "monitor.values" -}}
{{- $values := deepCopy (omit .Values "monitor") }}
{{- $own := .Values.monitor }}
{{- range list "replicas" "resources" "serviceAccount" }}
{{- $_ := set $values . (get $own .) }}
{{- end }}
{{- $name := printf "%s-monitor" (include "sluice.fullname" . | trimSuffix "-operator" | trunc 44 | trimSuffix "-") }}
{{- $_ := set $values "fullnameOverride" $name }}
{{- $_ = set $values "settings" (merge (pick .Values.settings "ledger" "namespaces" "logFormat" "logLevel" "metricsPort" "healthPort") $own.settings) }}
{{- $_ = set $values.settings "namespaces" (include "operator.namespaces" . | fromJsonArray) }}
{{- $beside := regexReplaceAll "[^/]+$" .Values.image.repository "sluice-components" }}
{{- $_ = set $values "image" (merge (deepCopy $own.image) (dict "repository" $beside) (omit .Values.image "digest")) }}
{{- $_ = set $values "ledgerToken" (merge (deepCopy $own.ledgerToken) .Values.ledgerToken) }}
{{- /* The monitor gets only the ledger's credentials, and no scheduling rules that refer to the operator's Pods. */}}
{{- $_ = set $values "secretUrls" (pick .Values.secretUrls "existingSecret" "ledgerKey") }}
{{- $_ = set $values "gateway" (dict "enabled" false) }}
{{- $_ = set $values "notifications" dict }}
{{- $_ = set $values "stageKey" dict }}
{{- $_ = set $values "extraEnv" $own.extraEnv }}
{{- $_ = set $values.pod "affinity" (pick .Values.pod.affinity "nodeAffinity") }}
{{- $_ = unset $values.pod "topologySpreadConstraints" }}
{{- toYaml (omit $values "prometheusLogin" "prometheusAuthority") }}
{{- end }}

{{- /* monitor.role (list $ NAME NAMESPACE RULES): a role and its binding, cluster-wide if NAMESPACE is empty. */ -}}
{{- define "monitor.role" -}}
{{- $root := index . 0 }}{{- $name := index . 1 }}{{- $namespace := index . 2 }}
{{- $kind := empty $namespace | ternary "ClusterRole" "Role" }}
{{- $metadata := dict "name" $name "labels" (include "sluice.labels" $root | fromYaml) }}
{{- if $namespace }}{{ $_ := set $metadata "namespace" $namespace }}{{ end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata: {{- toYaml $metadata | nindent 2 }}
rules: {{- include (index . 3) $root | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata: {{- toYaml $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" $root }}, namespace: {{ $root.Release.Namespace }}}
{{- end }}
