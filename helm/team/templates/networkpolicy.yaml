{{- /* Policies are additive. Selecting the Pods behind the gateway would let clients bypass it again. */ -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "team.metadata" (list . "team") | nindent 2 }}
spec:
  podSelector:
    matchExpressions:
      - {key: app.kubernetes.io/component, operator: NotIn, values: [gateway]}
      - {key: app.kubernetes.io/name, operator: NotIn, values: [seldon-envoy, seldon-scheduler, sluice-model-server]}
      - {key: seldon-server-name, operator: DoesNotExist}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {}
        - namespaceSelector:
            matchExpressions:
              - key: kubernetes.io/metadata.name
                operator: In
                values: {{ prepend .Values.networkPolicy.namespaces .Release.Namespace | uniq | toJson }}
{{- end }}
