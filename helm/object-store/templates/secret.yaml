{{- if not .Values.credentials.name }}
{{- $name := include "sluice.fullname" . }}
{{- $keys := dict }}
{{- range $user, $secret := dict "admin" $name "reader" (printf "%s-reader" $name) "artifacts" (printf "%s-artifacts" $name) "training" (printf "%s-training" $name) }}
{{- $accessKey := include "sluice.kept" (list $ $secret $.Values.credentials.accessKey 20) }}
{{- $secretKey := include "sluice.kept" (list $ $secret $.Values.credentials.secretKey 40) }}
{{- $_ := set $keys $user (list $accessKey $secretKey) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $secret }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sluice.labels" $ | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{ $.Values.credentials.accessKey }}: {{ $accessKey }}
  {{ $.Values.credentials.secretKey }}: {{ $secretKey }}
---
{{- end }}
# rclone's remote `s3`, in the format that Seldon Core 1 expects for `model.secretName`.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-rclone
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
stringData:
  RCLONE_CONFIG_S3_TYPE: s3
  RCLONE_CONFIG_S3_PROVIDER: Other
  RCLONE_CONFIG_S3_ENDPOINT: http://{{ $name }}.{{ .Release.Namespace }}:8333
data:
  RCLONE_CONFIG_S3_ACCESS_KEY_ID: {{ first $keys.reader }}
  RCLONE_CONFIG_S3_SECRET_ACCESS_KEY: {{ last $keys.reader }}
{{- with .Values.pipelineSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ . }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sluice.labels" $ | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  AWS_ACCESS_KEY_ID: {{ first $keys.training }}
  AWS_SECRET_ACCESS_KEY: {{ last $keys.training }}
{{- end }}
{{- end }}
