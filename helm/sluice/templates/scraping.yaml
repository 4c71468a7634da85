{{- /* Lets a Prometheus in another namespace scrape the Pods that the subcharts' NetworkPolicies isolate. Policies are
       additive. The namespace is read from a URL such as http://NAME.NAMESPACE.svc:9090. */ -}}
{{- $host := "" }}
{{- with .Subcharts.operator }}{{ $host = include "sluice.urlAddress" (tpl .Values.settings.prometheusUrl .) }}{{ end }}
{{- $namespace := "" }}
{{- if regexMatch `^[a-z0-9-]+\.[a-z0-9-]+(\.svc(\.[a-z0-9.-]*)?)?(:[0-9]+)?$` $host }}
{{- $namespace = index (regexSplit "[.:]" $host -1) 1 }}
{{- end }}
{{- if and $namespace (ne $namespace .Release.Namespace) }}
{{- /* Each entry: the labels of the Pods, and their metrics ports. */}}
{{- $targets := dict }}
{{- with .Values.operator }}{{- if .networkPolicy.enabled }}
{{- range $name := list "operator" "monitor" }}
{{- $_ := set $targets $name (list (dict "matchLabels" (dict "app.kubernetes.io/name" $name "app.kubernetes.io/instance" $.Release.Name)) (list $.Values.operator.settings.metricsPort)) }}
{{- end }}
{{- if and .streams.enabled (not .monitorOnly) }}
{{- $_ := set $targets "streams" (list (dict "matchLabels" (dict "app.kubernetes.io/name" "sluice-streams")) (list 8080)) }}
{{- end }}
{{- end }}{{- end }}
{{- with .Subcharts.ledger }}{{- if .Values.networkPolicy.enabled }}
{{- $_ := set $targets "ledger" (list (dict "matchLabels" (include "sluice.selector" . | fromYaml)) (list 8080)) }}
{{- end }}{{- end }}
{{- with .Subcharts.seldon }}{{- if .Values.networkPolicy.enabled }}
{{- $_ := set $targets "servers" (list (dict "matchExpressions" (list (dict "key" "seldon-server-name" "operator" "Exists"))) (list 9006 8082)) }}
{{- if include "sluice.hasKubernetes" . }}
{{- $_ := set $targets "model-servers" (list (dict "matchLabels" (dict "app.kubernetes.io/name" "sluice-model-server") "matchExpressions" (list (dict "key" "sluice.dev/runs-image" "operator" "DoesNotExist"))) (list 8082)) }}
{{- $_ := set $targets "model-images" (list (dict "matchLabels" (dict "sluice.dev/runs-image" "true")) (list 29082)) }}
{{- end }}
{{- end }}{{- end }}
{{- range $name, $target := $targets }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $.Release.Name }}-{{ $name }}-metrics
  namespace: {{ $.Release.Namespace }}
  labels: {{- include "sluice.labels" $ | nindent 4 }}
spec:
  podSelector: {{- first $target | toYaml | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: {{ quote $namespace }}}
      ports:
        {{- range last $target }}
        - {protocol: TCP, port: {{ int . }}}
        {{- end }}
{{- end }}
{{- end }}
