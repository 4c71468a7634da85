{{- /* console.backendNamespaces $: the list of namespaces that use this release's ledger and registry. Empty is all. */ -}}
{{- define "console.backendNamespaces" -}}
{{- $settings := .Values.operator.settings }}
{{- $isOwn := contains "{namespace}" (print $settings.ledger $settings.mlflowUrl $settings.mlflowTrackingUrl) }}
{{- if and .Values.operator.enabled (not $isOwn) }}
{{- include "operator.namespaces" .Subcharts.operator }}
{{- else }}
{{- toJson (list .Release.Namespace) }}
{{- end }}
{{- end }}

{{- /* console.namespaces $: the list of namespaces that the console shows. Empty is all. */ -}}
{{- define "console.namespaces" -}}
{{- if .Values.console.namespaces }}
{{- toJson .Values.console.namespaces }}
{{- else if .Values.operator.enabled }}
{{- include "operator.namespaces" .Subcharts.operator }}
{{- else }}
{{- toJson (list .Release.Namespace) }}
{{- end }}
{{- end }}

{{- /* console.rules $: the list of the ServiceAccount's cluster-wide rules, which may be empty. */ -}}
{{- define "console.rules" -}}
{{- $rules := list }}
{{- if include "console.namespaces" . | fromJsonArray | empty }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "namespaces") "verbs" (list "list")) }}
{{- end }}
{{- with .Values.console.impersonation }}{{- if .enabled }}
{{- if not .users }}
{{- fail "sluice: console.impersonation.users: no user could log in; list the users that the console may impersonate" }}
{{- end }}
{{- if eq .prefix "system:" }}
{{- fail "sluice: console.impersonation.prefix: Kubernetes reserves system:; use another prefix, such as oidc:" }}
{{- end }}
{{- $prefix := .prefix }}
{{- range $resource, $names := pick . "users" "groups" }}
{{- $rule := dict "apiGroups" (list "") "resources" (list $resource) "verbs" (list "impersonate") }}
{{- $prefixed := list }}
{{- range $names }}{{ $prefixed = append $prefixed (print $prefix .) }}{{ end }}
{{- if not (and (eq $resource "users") (has "*" $names)) }}{{ $_ := set $rule "resourceNames" $prefixed }}{{ end }}
{{- /* An empty list of names would allow all. */}}
{{- if $names }}{{ $rules = append $rules $rule }}{{ end }}
{{- end }}
{{- end }}{{- end }}
{{- toJson $rules }}
{{- end }}

{{- /* console.environment $: the variables of the console. None is read from a ConfigMap, which team members can edit. */ -}}
{{- define "console.environment" -}}
{{- $hosts := .Values.front.hosts }}{{- $operator := .Values.operator }}
{{- $plain := dict
  "SLUICE_CONSOLE_BIND" "::"
  "SLUICE_CONSOLE_HOST" $hosts.console
  "SLUICE_CONSOLE_ISSUER" .Values.front.login.issuer
  "SLUICE_CONSOLE_NAMESPACE" .Release.Namespace
  "SLUICE_CONSOLE_NAMESPACES" (include "console.namespaces" . | fromJsonArray | join ",")
  "SLUICE_CONSOLE_BACKEND_NAMESPACES" (include "console.backendNamespaces" . | fromJsonArray | join ",")
  "SLUICE_CONSOLE_MLFLOW_LINK" (and $hosts.mlflow (printf "https://%s" $hosts.mlflow))
  "SLUICE_CONSOLE_KUBEFLOW_LINK" (and $hosts.pipelines (printf "https://%s" $hosts.pipelines))
  "AWS_DEFAULT_REGION" (dig "artifacts" "region" "us-east-1" .Values.mlflow)
  "MLFLOW_HTTP_REQUEST_MAX_RETRIES" "1"
  "MLFLOW_HTTP_REQUEST_TIMEOUT" "10"
  "MLFLOW_WORKSPACE" .Values.global.mlflowWorkspace
  "OMP_NUM_THREADS" "1"
}}
{{- if .Values.console.impersonation.enabled }}
{{- $settings := omit .Values.console.impersonation "enabled" }}
{{- range $name, $value := pick .Values.front.login "clientId" "jwksUri" "caBundle" "userClaim" "groupsClaim" }}
{{- $_ := set $settings (snakecase $name) $value }}
{{- end }}
{{- $_ := set $plain "SLUICE_CONSOLE_IMPERSONATION" (toJson $settings) }}
{{- end }}
{{- $secret := dict }}
{{- $urls := default dict $operator.secretUrls }}
{{- $isSplit := or $operator.settings.mlflowTrackingUrl (and $urls.existingSecret $urls.mlflowTrackingKey) }}
{{- range list
  (list "SLUICE_CONSOLE_LEDGER" "ledger" "ledgerKey")
  (list (empty $isSplit | ternary "MLFLOW_TRACKING_URI" "MLFLOW_REGISTRY_URI") "mlflowUrl" "mlflowKey")
  (list "MLFLOW_TRACKING_URI" "mlflowTrackingUrl" "mlflowTrackingKey")
}}
{{- if and $urls.existingSecret (get $urls (last .)) }}
{{- $_ := set $secret (first .) (list $urls.existingSecret (get $urls (last .))) }}
{{- else if get $operator.settings (index . 1) }}
{{- $_ := set $plain (first .) (tpl (get $operator.settings (index . 1)) $ | replace "{namespace}" $.Release.Namespace) }}
{{- end }}
{{- end }}
{{- with tpl (dig "artifacts" "endpoint" "" .Values.mlflow) . }}
{{- $_ := set $plain "AWS_ENDPOINT_URL" . }}
{{- $_ = set $plain "MLFLOW_S3_ENDPOINT_URL" . }}
{{- end }}
{{- $keys := .Values.console.storeCredentials }}
{{- if and (not $keys.name) .Values.mlflow.enabled }}{{ $keys = .Values.mlflow.artifacts.credentials }}{{ end }}
{{- if $keys.name }}
{{- $_ := set $secret "AWS_ACCESS_KEY_ID" (list $keys.name $keys.accessKey) }}
{{- $_ = set $secret "AWS_SECRET_ACCESS_KEY" (list $keys.name $keys.secretKey) }}
{{- end }}
{{- with .Values.seldon.featureStore }}
{{- if .existingSecret }}
{{- $_ := set $secret "SLUICE_CONSOLE_FEATURE_STORE" (list .existingSecret (default "url" .key)) }}
{{- else }}
{{- $_ := set $plain "SLUICE_CONSOLE_FEATURE_STORE" (tpl (default "" .url) $) }}
{{- end }}
{{- end }}
{{- range .Values.console.extraEnv }}{{ $_ := unset $plain .name }}{{ $_ = unset $secret .name }}{{ end }}
{{- range $name, $value := $plain }}
{{- if $value }}
- {name: {{ $name }}, value: {{ quote $value }}}
{{- end }}
{{- end }}
{{- range $name, $from := $secret }}
- name: {{ $name }}
  valueFrom: {secretKeyRef: {name: {{ tpl (first $from) $ | quote }}, key: {{ last $from | quote }}}}
{{- end }}
{{- with .Values.console.extraEnv }}
{{ toYaml . }}
{{- end }}
{{- end }}
