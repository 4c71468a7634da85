{{- $name := include "sluice.fullname" . }}
{{- $audit := include "ledger.audit" . | fromJson }}
{{- if not $audit.existingSecret }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-audit
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  audit-key: {{ include "sluice.kept" (list . (printf "%s-audit" $name) "audit-key" 43) }}
{{- end }}
{{- if $audit.configMap }}
---
# The ledger writes the data. The chart has none, so an upgrade leaves it unchanged.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-checkpoints
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [configmaps]
    resourceNames: [{{ $name }}-checkpoints]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" . }}, namespace: {{ .Release.Namespace }}}
{{- end }}
