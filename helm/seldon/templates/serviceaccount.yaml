{{- /* A separate account, because Helm cannot adopt the one that Seldon's operator has created. */ -}}
{{- with .Values.serviceAccountAnnotations }}
{{- $name := include "seldon.account" $ }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sluice.labels" $ | nindent 4 }}
  annotations: {{- toYaml . | nindent 4 }}
{{- if include "sluice.hasSeldon" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sluice.labels" $ | nindent 4 }}
# Seldon's operator creates this Role with the permissions that its version of the agent needs.
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: agent-role}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
