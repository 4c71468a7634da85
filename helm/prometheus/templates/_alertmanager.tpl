{{- define "alertmanager.name" -}}
{{ include "sluice.fullname" . | trimSuffix "-prometheus" | trunc 39 | trimSuffix "-" }}-alertmanager
{{- end }}

{{- /* alertmanager.config: files/alertmanager.yaml, with a route and a receiver for each owner. */ -}}
{{- define "alertmanager.config" -}}
{{- $config := .Files.Get "files/alertmanager.yaml" | fromYaml }}
{{- with .Values.alertmanager }}
{{- if not .defaultReceiver }}
{{- fail "prometheus: alertmanager.defaultReceiver must be set, or alerts without a known owner would be lost; see docs/operations/alerts.md" }}
{{- end }}
{{- $routes := $config.route.routes }}
{{- $apart := dict "matchers" (list `alertname!="SluiceIncident"`) "group_by" (last $routes).group_by }}
{{- $receivers := list (merge (dict "name" "default") .defaultReceiver) }}
{{- range $owner, $receiver := .owners }}
{{- $name := printf "owner-%s" $owner }}
{{- $routes = append $routes (dict "receiver" $name "matchers" (list (printf "owner=%q" $owner)) "routes" (list $apart)) }}
{{- $receivers = append $receivers (merge (dict "name" $name) $receiver) }}
{{- end }}
{{- $route := dict "routes" $routes "group_wait" .groupWait "group_interval" .groupInterval }}
{{- toYaml (dict "global" .globalConfig "route" (merge $route $config.route) "receivers" $receivers) }}
{{- end }}
{{- end }}

{{- /* prometheus.alertmanagers: the Alertmanager targets, from `host:port` or a URL with a scheme and path. */ -}}
{{- define "prometheus.alertmanagers" -}}
{{- $addresses := .Values.alertmanagers }}
{{- if .Values.alertmanager.enabled }}
{{- $addresses = append $addresses (printf "%s:9093" (include "alertmanager.name" .)) }}
{{- end }}
{{- range $addresses }}
{{- $url := contains "://" . | ternary . (printf "http://%s" .) | urlParse }}
{{- if $url.userinfo }}
{{- fail (printf "prometheus: alertmanagers: the URL of %s contains credentials, which would be exposed in a ConfigMap; remove them" $url.host) }}
{{- end }}
- scheme: {{ $url.scheme }}
  path_prefix: {{ default "/" $url.path | quote }}
  static_configs: [{targets: [{{ quote $url.host }}]}]
{{- end }}
{{- end }}
