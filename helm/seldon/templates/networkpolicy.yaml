{{- if and .Values.networkPolicy.enabled (include "sluice.hasSeldon" $) }}
{{- if not .Values.gateway.install }}
{{- fail "seldon: networkPolicy.enabled allows access to the models only through the gateway, which is not installed; set gateway.install to true" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-mesh
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: seldon-envoy}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "seldon.gatewayLabels" . | nindent 14 }}
        # Stream processes send their micro-batches to one revision at a time.
        - podSelector:
            matchLabels: {app.kubernetes.io/name: sluice-streams}
        {{- with .Values.networkPolicy.callers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports: [{port: 9000}]
    # Routes and metrics.
    - from: {{- toYaml .Values.networkPolicy.observers | nindent 8 }}
      ports: [{port: 9003}, {port: 9903}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-servers
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  podSelector:
    matchExpressions:
      - {key: seldon-server-name, operator: Exists}
  policyTypes: [Ingress]
  ingress:
    # The agent's HTTP and gRPC ports.
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: seldon-envoy}
      ports: [{port: 9001}, {port: 9501}]
    # Metrics of the agent and the Sluice runtime.
    - from: {{- toYaml .Values.networkPolicy.observers | nindent 8 }}
      ports: [{port: 9006}, {port: 8082}]
{{- end }}
