{{- /* Seldon's operator labels the Pods of a Server with its name. */ -}}
{{- if and .Values.server.install (include "sluice.hasSeldon" $) }}
{{- include "sluice.budget" (list . .Values.server.replicas "seldon-server-name: sluice") }}
{{- end }}
{{- if .Values.gateway.install }}
---
{{- include "sluice.budget" (list . .Values.gateway.replicas (include "seldon.gatewayLabels" .) (include "seldon.gateway" .)) }}
{{- end }}
