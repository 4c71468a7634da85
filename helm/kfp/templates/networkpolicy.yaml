{{- include "sluice.networkPolicy" (list . (list 3000 3306 8080 8887 8888 9090)) }}
{{- if .Values.networkPolicy.enabled }}
---
# The Pods of runs reach only the metadata store and the cache.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "kfp.meta" (list . (printf "%s-runs" (include "sluice.fullname" .))) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "sluice.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions: [{key: workflows.argoproj.io/workflow, operator: Exists}]
      ports:
        - {protocol: TCP, port: 8080}
        - {protocol: TCP, port: 8886}
{{- end }}
