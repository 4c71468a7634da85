{{- /* Scrapes the metrics for error and latency gates, like helm/prometheus/templates/_config.tpl. It uses only ports
       that Seldon's own ServerConfig also declares, which excludes 8082. */ -}}
{{- with .Values.podMonitor }}
{{- if and .enabled (include "sluice.hasSeldon" $) }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "sluice.fullname" $ }}
  namespace: {{ $.Release.Namespace }}
  labels:
    {{- include "sluice.labels" $ | nindent 4 }}
    {{- with .labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchExpressions:
      - {key: seldon-server-name, operator: Exists}
  namespaceSelector:
    matchNames: {{ default (list $.Release.Namespace) .namespaces | toJson }}
  podMetricsEndpoints:
    # The agent counts requests by model.
    - port: metrics
      interval: {{ .interval }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_container_name], regex: agent, action: keep}
        {{- include "seldon.scraped" $ | nindent 8 }}
    # The Sluice runtime reports metrics by revision.
    - port: server-grpc
      interval: {{ .interval }}
      relabelings:
        - {sourceLabels: [__meta_kubernetes_pod_container_name], regex: mlserver, action: keep}
        - {sourceLabels: [__address__], regex: "(.+):\\d+", targetLabel: __address__, replacement: "$1:8082"}
        {{- include "seldon.scraped" $ | nindent 8 }}
{{- end }}
{{- end }}
