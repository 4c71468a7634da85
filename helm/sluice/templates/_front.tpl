{{- /* front.exposed: the Service and ports of each entry in front.hosts that has a host, as JSON. */ -}}
{{- define "front.exposed" -}}
{{- $services := dict
  "console" (dict "chart" "console" "port" 8080 "podPort" 8080 "hasLogin" true "isOwn" true)
  "mlflow" (dict "chart" "mlflow" "port" 5000 "podPort" 5000 "hasLogin" true)
  "pipelines" (dict "chart" "kfp" "port" 80 "podPort" 3000 "hasLogin" true "service" "ml-pipeline-ui")
  "ledger" (dict "chart" "ledger" "port" 8080 "podPort" 8080)
  "predictions" (dict "chart" "seldon" "port" 80 "service" (printf "%s-gateway" (default .Release.Name .Values.seldon.fullnameOverride)))
}}
{{- $exposed := dict }}
{{- range $name, $host := (.Values.front).hosts }}
{{- if $host }}
{{- $one := get $services $name }}
{{- $part := dict "Values" (index $.Values $one.chart) "Release" $.Release "Chart" (dict "Name" $one.chart) }}
{{- $_ := set $exposed $name (merge $one (dict "host" $host "service" (include "sluice.fullname" $part))) }}
{{- end }}
{{- end }}
{{- toJson $exposed }}
{{- end }}

{{- /* front.check (list $ EXPOSED): fails if the configuration is insecure or cannot work. Renders nothing. */ -}}
{{- define "front.check" -}}
{{- $root := index . 0 }}{{- $exposed := index . 1 }}{{- $front := $root.Values.front }}
{{- $taken := dict }}
{{- range $name, $one := $exposed }}
{{- if not (or $one.isOwn (index $root.Values $one.chart).enabled) }}
{{- fail (printf "sluice: front.hosts.%s: this release does not install %s; remove the host, or set %s.enabled" $name $one.chart $one.chart) }}
{{- end }}
{{- with get $taken $one.host }}
{{- fail (printf "sluice: front.hosts.%s: %s is already the host of %s; give each service its own" $name $one.host .) }}
{{- end }}
{{- $_ := set $taken $one.host $name }}
{{- if $one.hasLogin }}{{ include "front.checkLogin" (list $front.login $one.host) }}{{ end }}
{{- end }}
{{- if and $exposed.pipelines (not $root.Values.kfp.ui) }}
{{- fail "sluice: front.hosts.pipelines: the Kubeflow Pipelines UI is not installed; remove the host, or set kfp.ui" }}
{{- end }}
{{- if $exposed.predictions }}{{ include "front.checkGateway" $root }}{{ end }}
{{- include "front.checkTls" $front }}
{{- end }}

{{- define "front.checkLogin" -}}
{{- $login := index . 0 }}{{- $host := index . 1 }}
{{- $missing := list }}
{{- range list "issuer" "authorizationEndpoint" "tokenEndpoint" "jwksUri" "clientId" "existingSecret" }}
{{- if not (get $login .) }}{{ $missing = append $missing . }}{{ end }}
{{- end }}
{{- if $missing }}
{{- fail (printf "sluice: front.login: %s would be exposed without a login; set %s" $host (join ", " $missing)) }}
{{- end }}
{{- if not (or $login.groups $login.users) }}
{{- fail (printf "sluice: front.login: %s would be open to every account of %s; set groups or users" $host $login.issuer) }}
{{- end }}
{{- end }}

{{- define "front.checkGateway" -}}
{{- $operator := .Values.operator }}
{{- if not (and .Values.seldon.gateway.install (include "seldon.gatewayEnforces" (dict "Values" .Values.seldon))) }}
{{- fail "sluice: front.hosts.predictions: no gateway would authenticate requests; set seldon.gateway.install and seldon.gateway.enforce, and use an Envoy 1.40 image that has a shell" }}
{{- end }}
{{- if not ($operator.gateway).requireAccess }}
{{- fail "sluice: front.hosts.predictions: models without spec.access would be open to any client; set operator.gateway.requireAccess" }}
{{- end }}
{{- if and $operator.enabled (not $operator.monitorOnly) }}
{{- $configured := include "operator.gatewayNamespaces" .Subcharts.operator | fromJsonArray }}
{{- if not (has .Release.Namespace $configured) }}
{{- fail (printf "sluice: front.hosts.predictions: the operator does not configure the gateway in %s, so requests would not be authenticated; set operator.gateway.enabled and operator.gateway.namespaces" .Release.Namespace) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "front.checkTls" -}}
{{- $certificates := list .tls.issuer .tls.existingSecret | compact }}
{{- if .httpRoute.gateway }}
{{- if not .httpRoute.listener }}
{{- fail "sluice: front.httpRoute.listener: the route would also attach to listeners without TLS; set it to the name of the Gateway's HTTPS listener" }}
{{- end }}
{{- if $certificates }}
{{- fail "sluice: front.tls: an HTTPRoute uses the certificate of the Gateway's listener; remove front.tls" }}
{{- end }}
{{- else if not $certificates }}
{{- fail "sluice: front.tls: the hosts would be exposed without TLS; set issuer for cert-manager, or existingSecret" }}
{{- else if gt (len $certificates) 1 }}
{{- fail "sluice: front.tls: cert-manager would overwrite existingSecret; set only one of issuer and existingSecret" }}
{{- end }}
{{- end }}
