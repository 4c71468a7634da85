{{- /* The password is generated once, and kept on upgrade and uninstall. */ -}}
{{- if not .Values.existingSecret }}
{{- $name := include "sluice.fullname" . }}
{{- $password := include "sluice.kept" (list . $name "password" 32) }}
{{- $escaped := b64dec $password | trimSuffix "\n" | urlquery | replace "+" "%20" }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  password: {{ $password }}
  url: {{ printf "valkey://:%s@%s.%s:6379" $escaped $name .Release.Namespace | b64enc }}
{{- end }}
