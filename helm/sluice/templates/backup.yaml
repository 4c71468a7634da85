{{- /* Defined in the umbrella chart, because only it knows the locations of all databases and buckets. */ -}}
{{- if and ((.Values.backup).restore).name (not .Values.backup.enabled) }}
{{- fail "sluice: backup.restore.name is set, but backups are disabled; pass the values that the backup was created with, including backup.enabled" }}
{{- end }}
{{- if (.Values.backup).enabled }}
{{- $values := merge (dict "global" .Values.global "imagePullSecrets" list) .Values.backup }}
{{- $about := dict "Name" "backup" "Version" .Chart.Version "AppVersion" .Chart.AppVersion }}
{{- $chart := dict "Values" $values "Release" .Release "Chart" $about }}
{{- $name := include "sluice.fullname" $chart }}
{{- $labels := include "sluice.labels" $chart }}
{{- $location := default "/backups" (tpl $values.s3.url .) }}
{{- $namespaces := list }}
{{- range dig "settings" "namespaces" list .Values.operator }}{{ $namespaces = append $namespaces (tpl . $) }}{{ end }}
{{- if not (or $values.s3.url $values.persistence.enabled) }}
{{- fail "sluice: backups have no destination; set backup.s3.url or backup.persistence.enabled" }}
{{- end }}
{{- $create := list "create" $location (printf "--keep=%d" (int $values.keep)) }}
{{- $create = append $create (printf "--verify=%s" (default "auto" $values.verify)) }}
{{- range $namespaces }}{{ $create = append $create (printf "--namespace=%s" .) }}{{ end }}
{{- if not .Values.ledger.enabled }}{{ $create = append $create "--skip=ledger" }}{{ end }}
{{- if .Values.mlflow.enabled }}
{{- $buckets := prepend $values.buckets .Values.mlflow.artifacts.bucket }}
{{- $store := index .Values "object-store" }}
{{- if and $store.enabled (eq (tpl .Values.mlflow.artifacts.endpoint .) (printf "http://%s-object-store:8333" .Release.Name)) }}
{{- $buckets = concat $buckets $store.buckets.names }}
{{- end }}
{{- with include "backup.archiveBucket" . }}{{ $buckets = append $buckets . }}{{ end }}
{{- range uniq $buckets }}
{{- $create = append $create (printf "--bucket=%s" .) }}
{{- end }}
{{- else if $values.buckets }}
{{- fail "sluice: backup.buckets refers to the object store in mlflow.artifacts, but MLflow is disabled; remove backup.buckets, or set mlflow.enabled" }}
{{- else }}
{{- $create = concat $create (list "--skip=mlflow" "--skip=buckets") }}
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  schedule: {{ quote $values.schedule }}
  timeZone: Etc/UTC
  # Otherwise, a backup of the empty installation would become the latest one before the restore.
  suspend: {{ not (empty $values.restore.name) }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 3600
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int $values.deadlineSeconds }}
      template: {{- include "backup.pod" (list . $chart $create) | nindent 8 }}
{{- with $values.restore.name }}
{{- $restore := list "restore" $location . }}
{{- range $create }}{{ if hasPrefix "--skip=" . }}{{ $restore = append $restore . }}{{ end }}{{ end }}
{{- range $values.restore.skip }}{{ $restore = append $restore (printf "--skip=%s" .) }}{{ end }}
---
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ printf "%s-restore" $.Release.Name | trunc 52 | trimSuffix "-" }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  # Never runs on schedule. This is a template for `kubectl create job --from`.
  schedule: "@yearly"
  suspend: true
  jobTemplate:
    metadata:
      labels: {{- $labels | nindent 8 }}
    spec:
      backoffLimit: 0
      template: {{- include "backup.pod" (list $ $chart $restore) | nindent 8 }}
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
data: {{- (.Files.Glob "files/postgresql-clients.sh").AsConfig | nindent 2 }}
{{- if not $values.s3.url }}
---
{{- include "sluice.claim" (list $chart $name $values.persistence) }}
{{- end }}
---
{{- include "sluice.serviceAccount" $chart }}
{{- $subject := dict "kind" "ServiceAccount" "name" (include "sluice.account" $chart) "namespace" .Release.Namespace }}
{{- $role := printf "%s-%s" $name .Release.Namespace }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $role }}
  labels: {{- $labels | nindent 4 }}
rules:
  - apiGroups: [sluice.dev]
    resources: [governancepolicies]
    verbs: [get, list]
  - apiGroups: [sluice.dev]
    resources: [clustergatetemplates]
    {{- /* A team's release (without policy.roles) cannot create cluster-scoped objects, because members can use its
           ServiceAccounts. */}}
    verbs: [get, list{{ if and $values.restore.name (dig "policy" "roles" true .Values.operator) }}, create{{ end }}]
  {{- if not $namespaces }}
  {{- include "backup.rules" . | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $role }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $role }}}
subjects: [{{ toJson $subject }}]
{{- range $namespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $role }}
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
rules: {{- include "backup.rules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $role }}
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $role }}}
subjects: [{{ toJson $subject }}]
{{- end }}
{{- end }}
