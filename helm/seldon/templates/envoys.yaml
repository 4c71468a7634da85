{{- if and (gt (int .Values.runtime.envoyReplicas) 1) (include "sluice.hasSeldon" $) }}
{{- $port := semverCompare ">=2.8.5" .Values.runtime.release | ternary 9903 9003 }}
# Resolves to every replica of Seldon's Envoy, so that the operator can verify the routes of each.
apiVersion: v1
kind: Service
metadata:
  name: seldon-envoys
  namespace: {{ .Release.Namespace }}
  labels: {{- include "sluice.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {app.kubernetes.io/name: seldon-envoy}
  ports:
    - {name: routes, port: {{ $port }}, targetPort: {{ $port }}}
{{- end }}
