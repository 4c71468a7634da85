{{- /* Each setting becomes an environment variable. Strings can contain templates, and lists are joined with commas.
       Values from a Secret or ConfigMap are mounted as files, and the variable contains the path. */ -}}
{{- define "operator.environment" -}}
- name: SLUICE_IDENTITY
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: SLUICE_LEASE_NAMESPACE
  value: {{ .Release.Namespace }}
- name: SLUICE_LEASE_NAME
  value: {{ include "sluice.fullname" . }}
{{- with include "operator.gatewayNamespaces" . | fromJsonArray }}
- name: SLUICE_GATEWAY_NAMESPACES
  value: {{ join "," . | quote }}
{{- end }}
{{- if and (include "sluice.hasKubernetes" .) .Values.gateway.enabled }}
- name: SLUICE_BACKEND
  value: {{ .Values.global.backend }}
{{- end }}
{{- if and (.Values.global).ipv6 .Values.gateway.enabled }}
- name: SLUICE_GATEWAY_IPV6
  value: "true"
{{- end }}
{{- with (.Values.global).mlflowWorkspace }}
- name: MLFLOW_WORKSPACE
  value: {{ quote . }}
{{- end }}
{{- if .Values.gateway.requireAccess }}
- name: SLUICE_REQUIRE_ACCESS
  value: "true"
{{- end }}
{{- $secret := include "operator.secretUrls" . | fromYaml }}
{{- range $name, $value := .Values.settings }}
{{- $text := kindIs "slice" $value | ternary (join "," (kindIs "slice" $value | ternary $value list)) (toString $value) }}
{{- if and $text (not (hasKey $secret $name)) }}
- name: SLUICE_{{ snakecase $name | upper }}
  value: {{ tpl $text $ | quote }}
{{- end }}
{{- end }}
{{- range $name, $key := $secret }}
- name: SLUICE_{{ snakecase $name | upper }}_FILE
  value: /etc/sluice/urls/{{ $key }}
{{- end }}
{{- with .Values.prometheusLogin }}
{{- if .ownToken }}
- name: SLUICE_PROMETHEUS_TOKEN_FILE
  value: /var/run/secrets/kubernetes.io/serviceaccount/token
{{- else if and .existingSecret .tokenKey }}
- name: SLUICE_PROMETHEUS_TOKEN_FILE
  value: /etc/sluice/prometheus/{{ .tokenKey }}
{{- else if and .existingSecret .passwordKey }}
- name: SLUICE_PROMETHEUS_PASSWORD_FILE
  value: /etc/sluice/prometheus/{{ .passwordKey }}
{{- end }}
{{- end }}
{{- if include "operator.authority" . }}
- name: SLUICE_PROMETHEUS_CA_FILE
  value: /etc/sluice/prometheus-ca/{{ .Values.prometheusAuthority.key }}
{{- end }}
{{- if and .Values.ledgerToken.existingSecret (include "operator.ledgerPerNamespace" .) }}
- name: SLUICE_LEDGER_TOKEN_SECRET
  value: {{ tpl .Values.ledgerToken.existingSecret . | quote }}
- name: SLUICE_LEDGER_TOKEN_KEY
  value: {{ .Values.ledgerToken.key | quote }}
{{- else if .Values.ledgerToken.existingSecret }}
- name: SLUICE_LEDGER_TOKEN_FILE
  value: /etc/sluice/ledger/token
{{- end }}
{{- if .Values.notifications.existingSecret }}
- name: SLUICE_RECEIVERS_FILE
  value: /etc/sluice/receivers/receivers.yaml
{{- end }}
{{- if (.Values.stageKey).existingSecret }}
- name: SLUICE_STAGE_KEY_FILE
  value: /etc/sluice/stage-key/key
{{- end }}
{{- include "sluice.telemetry" . }}
{{- with .Values.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{- /* operator.urls: the list of URLs that the settings make the process connect to. */ -}}
{{- define "operator.urls" -}}
{{- $urls := list }}
{{- with .Values.settings }}
{{- range concat (list .prometheusUrl .mlflowUrl .mlflowTrackingUrl .ledger) (default list .envoyAdminUrls) | compact }}
{{- $urls = append $urls (tpl . $) }}
{{- end }}
{{- end }}
{{- with .Values.telemetry.endpoint }}{{ $urls = append $urls (tpl . $) }}{{ end }}
{{- toJson $urls }}
{{- end }}

{{- /* operator.secretUrls: maps each setting whose URL is in the Secret to its key. */ -}}
{{- define "operator.secretUrls" -}}
{{- with .Values.secretUrls }}{{- if .existingSecret }}
{{- range $name, $key := dict "prometheusUrl" .prometheusKey "mlflowUrl" .mlflowKey "mlflowTrackingUrl" .mlflowTrackingKey "mlflowToken" .mlflowTokenKey "ledger" .ledgerKey }}
{{- if $key }}
{{ $name }}: {{ $key | quote }}
{{- end }}
{{- end }}
{{- end }}{{- end }}
{{- end }}

{{- /* operator.authority: the volume source for Prometheus's CA certificate, or empty if there is none. */ -}}
{{- define "operator.authority" -}}
{{- with .Values.prometheusAuthority }}
{{- if .existingSecret }}
secret: {secretName: {{ tpl .existingSecret $ }}}
{{- else if .existingConfigMap }}
configMap: {name: {{ tpl .existingConfigMap $ }}}
{{- end }}
{{- end }}
{{- end }}

{{- /* operator.files: maps the name of each file volume to its source. */ -}}
{{- define "operator.files" -}}
{{- with .Values.secretUrls.existingSecret }}
urls:
  secret: {secretName: {{ tpl . $ }}}
{{- end }}
{{- with .Values.prometheusLogin }}{{- if and .existingSecret (not .ownToken) }}
prometheus:
  secret: {secretName: {{ tpl .existingSecret $ }}}
{{- end }}{{- end }}
{{- with .Values.notifications.existingSecret }}
{{- /* A missing Secret must not stop rollouts. The operator reports the missing file. */}}
receivers:
  secret: {secretName: {{ tpl . $ }}, optional: true}
{{- end }}
{{- with (.Values.stageKey).existingSecret }}
stage-key:
  secret: {secretName: {{ tpl . $ }}, optional: true}
{{- end }}
{{- with include "operator.authority" . }}
prometheus-ca: {{- . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* operator.ledgerPerNamespace: empty unless each watched namespace has its own ledger. */ -}}
{{- define "operator.ledgerPerNamespace" -}}
{{- if contains "{namespace}" .Values.settings.ledger }}true{{ end }}
{{- end }}

{{- /* operator.namespaces: the list of watched namespaces. Names can contain templates. */ -}}
{{- define "operator.namespaces" -}}
{{- $names := list }}
{{- range .Values.settings.namespaces }}{{ $names = append $names (tpl . $) }}{{ end }}
{{- range $setting := list "prometheusUrl" "mlflowUrl" "mlflowTrackingUrl" "ledger" }}
{{- if and (not $names) (contains "{namespace}" (get $.Values.settings $setting)) }}
{{- fail (printf "operator: settings.%s contains {namespace}, but settings.namespaces is empty; list the namespaces to watch" $setting) }}
{{- end }}
{{- end }}
{{- toJson $names }}
{{- end }}

{{- /* operator.gatewayNamespaces: the list of namespaces where the operator configures the gateway. */ -}}
{{- define "operator.gatewayNamespaces" -}}
{{- $watched := include "operator.namespaces" . | fromJsonArray }}
{{- range .Values.gateway.namespaces }}
{{- if and $watched (not (has . $watched)) }}
{{- fail (printf "operator: gateway.namespaces: the operator does not watch %s; add it to settings.namespaces" .) }}
{{- end }}
{{- end }}
{{- and .Values.gateway.enabled (not .Values.monitorOnly) | ternary (coalesce .Values.gateway.namespaces $watched (list .Release.Namespace)) list | uniq | toJson }}
{{- end }}
