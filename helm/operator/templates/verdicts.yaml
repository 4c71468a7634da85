{{- if and .Values.settings.verdictNamespaces (not .Values.monitorOnly) }}
{{- $name := printf "%s-verdicts" (include "sluice.fullname" .) }}
{{- $labels := include "sluice.labels" . }}
{{- $port := int .Values.settings.verdictPort }}
# This Service has no other port, because Argo Rollouts would take a page of metrics for a success.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- include "sluice.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 80, targetPort: {{ $port }}}
{{- if and .Values.networkPolicy.enabled .Values.verdicts.clientNamespaces }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "sluice.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchExpressions:
              - {key: kubernetes.io/metadata.name, operator: In, values: {{ toJson .Values.verdicts.clientNamespaces }}}
      ports:
        - {protocol: TCP, port: {{ $port }}}
{{- end }}
{{- range uniq .Values.settings.verdictNamespaces }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ tpl . $ | quote }}
  labels: {{- $labels | nindent 4 }}
rules:
  {{- include "operator.verdictRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ tpl . $ | quote }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" $ }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- end }}
