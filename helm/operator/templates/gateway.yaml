{{- if and (include "sluice.hasKubernetes" .) (not .Values.gateway.enabled) (not .Values.monitorOnly) }}
{{- fail "operator: the Kubernetes backend needs a gateway that the operator configures; set gateway.enabled" }}
{{- end }}
{{- $name :=  printf "%s-gateway" (include "sluice.fullname" .) }}
{{- $labels := include "sluice.labels" . }}
{{- range include "operator.gatewayNamespaces" . | fromJsonArray }}
---
# If this ConfigMap exists, a gateway Pod accepts no requests until it has the operator's Secret. That Secret belongs to
# no release, so that neither Helm nor a GitOps tool resets it.
apiVersion: v1
kind: ConfigMap
metadata:
  name: sluice-gateway-config
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
data:
  expected: {{ $.Release.Namespace }}/{{ include "sluice.fullname" $ }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
rules:
  {{- include "operator.gatewayRules" $ | nindent 2 }}
  {{- if include "sluice.hasKubernetes" $ }}
  {{- include "operator.serverRules" $ | nindent 2 }}
  {{- end }}
  {{- with $.Values.gateway.tokenSecrets }}
  - apiGroups: [""]
    resources: [secrets]
    {{- if not (has "*" .) }}
    resourceNames: {{ toJson . }}
    {{- end }}
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  namespace: {{ . }}
  labels: {{- $labels | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ include "sluice.account" $ }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
