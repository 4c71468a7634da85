{{- /* URLs of MLflow, the ledger and the object store for pipeline steps. Credentials are in the Secret of the same
       name. */ -}}
{{- $mlflow := tpl .Values.operator.settings.mlflowUrl . }}
{{- if $mlflow }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: sluice-pipeline
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
data:
  {{- with tpl (default "" .Values.operator.settings.mlflowTrackingUrl) . }}
  MLFLOW_TRACKING_URI: {{ replace "{namespace}" $.Release.Namespace . }}
  MLFLOW_REGISTRY_URI: {{ replace "{namespace}" $.Release.Namespace $mlflow }}
  {{- else }}
  MLFLOW_TRACKING_URI: {{ $mlflow }}
  {{- end }}
  {{- with .Values.global.mlflowWorkspace }}
  MLFLOW_WORKSPACE: {{ quote . }}
  {{- end }}
  {{- with tpl (dig "artifacts" "endpoint" "" .Values.mlflow) . }}
  MLFLOW_S3_ENDPOINT_URL: {{ . }}
  AWS_ENDPOINT_URL: {{ . }}
  {{- end }}
  {{- with .Subcharts.mlflow }}{{- if tpl .Values.artifacts.restrictedSecret . }}
  SLUICE_PUBLISHER_URL: http://{{ include "sluice.fullname" . }}.{{ $.Release.Namespace }}:5001
  {{- end }}{{- end }}
  {{- $ledger := tpl .Values.operator.settings.ledger . }}
  {{- if hasPrefix "http" $ledger }}
  SLUICE_LEDGER_URL: {{ $ledger }}
  SLUICE_LEDGER_NAMESPACE: {{ .Release.Namespace | quote }}
  {{- end }}
  AWS_DEFAULT_REGION: {{ dig "artifacts" "region" "us-east-1" .Values.mlflow }}
{{- end }}
---
{{- /* What `sluice train --namespace` needs to know: the defaults for cluster.yaml, and where to upload sources. */}}
{{- $settings := dict "image" (include "sluice.componentsImage" .) }}
{{- with .Values.global.imagePullSecrets }}{{ $_ := set $settings "pull_secrets" . }}{{ end }}
{{- if .Values.global.omitUserIds }}{{ $_ := set $settings "omit_user_ids" true }}{{ end }}
{{- if .Values.ledger.enabled }}
{{- $_ := set $settings "ledger_secret" (default (printf "%s-ledger" .Release.Name) .Values.ledger.tokens.existingSecret) }}
{{- end }}
{{- with (.Values.seldon.featureStore).existingSecret }}{{ $_ := set $settings "feature_store_secret" (tpl . $) }}{{ end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: sluice-training
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
data:
  cluster.yaml: | {{- mergeOverwrite $settings .Values.training.settings | toYaml | nindent 4 }}
  {{- with .Values.training.uploads | default (and .Values.mlflow.enabled (printf "s3://%s/sources" .Values.mlflow.artifacts.bucket)) }}
  uploads: {{ . | quote }}
  {{- end }}
{{- /* Go ignores an empty redefinition of a template. */ -}}
{{- define "kfp.ownAdmission" }}{{ "" }}{{ end }}
{{- with .Subcharts.kfp }}
---
{{- include "kfp.admission" (list . (mergeOverwrite $settings $.Values.training.settings)) }}
{{- end }}
