{{- if and .Values.networkPolicy.enabled (include "sluice.hasSeldon" $) }}
{{- if not (or .Values.networkPolicy.callers (and .Values.gateway.install (eq .Values.runtime.serviceType "ClusterIP"))) }}
{{- fail "seldon: with this gateway.install or runtime.serviceType, clients call seldon-mesh, but only the gateway may; move them to the gateway, or list them in networkPolicy.callers" }}
{{- end }}
{{- /* Source of the labels and ports: operator/config/seldonconfigs/default.yaml of Seldon Core 2.6.0 and 2.10.2. */}}
{{- $kafkaGateways := dict "podSelector" (dict "matchExpressions" (list (dict "key" "app.kubernetes.io/name" "operator" "In" "values" (list "seldon-modelgateway" "seldon-pipelinegateway")))) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "sluice.fullname" . }}-scheduler
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: seldon-scheduler}
  policyTypes: [Ingress]
  ingress:
    # Routes.
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: seldon-envoy}
      ports: [{port: 9002}]
    # The API that loads models, without and with TLS.
    - from:
        - namespaceSelector:
            matchExpressions:
              - key: kubernetes.io/metadata.name
                operator: In
                values: {{ prepend .Values.networkPolicy.controllerNamespaces .Release.Namespace | uniq | toJson }}
          podSelector:
            matchExpressions:
              - {key: control-plane, operator: In, values: [controller-manager, v2-controller-manager]}
        - {{ toJson $kafkaGateways }}
      ports: [{port: 9004}, {port: 9044}]
    # The API from which agents get their models.
    - from:
        - podSelector:
            matchExpressions:
              - {key: seldon-server-name, operator: Exists}
      ports: [{port: 9005}, {port: 9055}]
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: seldon-dataflow-engine}
      ports: [{port: 9008}]
---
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
        - {{ toJson $kafkaGateways }}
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
