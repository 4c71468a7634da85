{{- /* Seldon's operator labels the Pods of a Server with its name. */ -}}
{{- if and .Values.server.install (include "sluice.hasSeldon" $) }}
{{- include "sluice.budget" (list . .Values.server.replicas "seldon-server-name: sluice") }}
{{- end }}
{{- if and .Values.disruptionBudget.enabled (include "sluice.hasSeldon" $) }}
---
{{- /* Seldon copies the labels of a Server to its Pods, and only dedicated Servers belong to a deployment. */}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "sluice.fullname" . }}-dedicated
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.disruptionBudget.maxUnavailable }}
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchExpressions:
      - {key: seldon-server-name, operator: Exists}
      - {key: sluice.dev/deployment, operator: Exists}
{{- end }}
{{- if .Values.gateway.install }}
---
{{- include "sluice.budget" (list . .Values.gateway.replicas (include "seldon.gatewayLabels" .) (include "seldon.gateway" .)) }}
{{- end }}
