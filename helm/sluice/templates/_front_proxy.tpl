{{- /* front.proxy (list FRONT EXPOSED): Envoy's bootstrap configuration. The rules are here instead of in annotations,
       so that they apply with any ingress controller. Every route requires login unless it disables it. */ -}}
{{- define "front.proxy" -}}
{{- $front := index . 0 }}{{- $exposed := index . 1 }}{{- $login := $front.login }}
{{- $hasLogin := or $exposed.console $exposed.mlflow $exposed.pipelines }}
{{- $noLogin := dict }}
{{- if $hasLogin }}
{{- $off := dict "@type" "type.googleapis.com/envoy.config.route.v3.FilterConfig" "disabled" true }}
{{- $noLogin = dict "oauth2" $off "jwt" $off "rbac" $off }}
{{- end -}}
static_resources:
  listeners:
    - name: front
      address: {{ include "sluice.listener" (list (dict "Values" $front) 8080) }}
      per_connection_buffer_limit_bytes: 65536
      filter_chains:
        - filters:
            - name: http
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: front
                normalize_path: true
                strip_any_host_port: true
                request_headers_timeout: 30s
                # Shorter than the Pod's preStop delay, so that no connection is interrupted.
                common_http_protocol_options: {max_connection_duration: 15s}
                http1_safe_max_connection_duration: true
                access_log: [{{ include "front.accessLog" $login | fromYaml | toJson }}]
                {{- if $hasLogin }}
                local_reply_config: {{- include "front.refusals" $login | nindent 18 }}
                {{- end }}
                http_filters:
                  {{- if $hasLogin }}
                  {{- include "front.loginFilters" $login | nindent 18 }}
                  {{- end }}
                  - name: router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                      suppress_envoy_headers: true
                route_config:
                  response_headers_to_add:
                    - header: {key: strict-transport-security, value: max-age=31536000}
                      append_action: ADD_IF_ABSENT
                  virtual_hosts:
                    {{- range $name, $one := $exposed }}
                    - name: {{ $name }}
                      domains: [{{ quote $one.host }}]
                      retry_policy: {retry_on: "connect-failure,reset-before-request", num_retries: 2}
                      routes: {{- include "front.routes" (list $front $name $one $noLogin) | nindent 24 }}
                    {{- end }}
                    - name: others
                      domains: ["*"]
                      routes:
                        - match: {path: {{ include "front.healthPath" . }}}
                          {{- include "front.healthy" $noLogin | nindent 26 }}
                        # The default health check of cloud load balancers, which use an IP address as the host.
                        - match:
                            path: /
                            headers: [{name: ":authority", string_match: {safe_regex: {regex: '[\d.]+|\[.*\]|localhost'}}}]
                          {{- include "front.healthy" $noLogin | nindent 26 }}
                        - match: {prefix: /}
                          {{- include "front.refuse" (list 404 "this host is not in front.hosts" $noLogin) | nindent 26 }}
  clusters:
    {{- range $name, $one := $exposed }}
    - {{- include "front.cluster" (list $name $one.service $one.port) | nindent 6 }}
      circuit_breakers:
        thresholds:
          - {max_connections: 10000, max_pending_requests: 10000, max_requests: 10000, max_retries: 10000}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          # Uvicorn and Node close idle connections after 5 seconds, which would race with a request.
          common_http_protocol_options: {idle_timeout: 4s}
          explicit_http_config: {http_protocol_options: {}}
    {{- end }}
    {{- if $hasLogin }}
    - {{- include "front.providerCluster" (list "token" $login.tokenEndpoint $login.caBundle) | nindent 6 }}
    - {{- include "front.providerCluster" (list "jwks" $login.jwksUri $login.caBundle) | nindent 6 }}
  secrets:
    {{- range list "client-secret" "cookie-secret" }}
    - {name: {{ . }}, generic_secret: {secret: {filename: /etc/sluice/login/{{ . }}}}}
    {{- end }}
    {{- end }}
{{- end }}

{{- /* front.routes (list FRONT NAME SERVICE NO_LOGIN): the routes of one host. The first match wins. */ -}}
{{- define "front.routes" -}}
{{- $front := index . 0 }}{{- $name := index . 1 }}{{- $one := index . 2 }}{{- $noLogin := index . 3 }}
{{- $plain := "{name: x-forwarded-proto, string_match: {exact: https}, invert_match: true, treat_missing_header_as_empty: true}" -}}
- match: {path: {{ include "front.healthPath" . }}}
  {{- include "front.healthy" $noLogin | nindent 2 }}
- match:
    prefix: /
    headers: [{{ $plain }}, {name: ":method", string_match: {exact: GET}}, {name: authorization, present_match: false}]
  redirect: {https_redirect: true}
  typed_per_filter_config: {{ toJson $noLogin }}
# An API client would follow a redirect and keep sending its token in plain text.
- match: {prefix: /, headers: [{{ $plain }}]}
  {{- include "front.refuse" (list 403 "TLS is required: use https" $noLogin) | nindent 2 }}
{{- if $one.hasLogin }}
# SameSite still lets pages on sibling hosts, such as another team's, send the cookies.
- match:
    prefix: /
    headers: [{name: origin, string_match: {exact: "https://{{ $one.host }}"}, invert_match: true}]
  {{- include "front.refuse" (list 403 "cross-origin requests are not allowed" $noLogin) | nindent 2 }}
- match: {prefix: /}
  {{- if eq $name "console" }}
  # Only the console receives the ID token, which it passes to the API server.
  route: {cluster: console, timeout: 0s}
  request_headers_to_remove: [authorization]
  {{- else }}
  # MLflow accepts only its Service name as the host, and does not know the external origin.
  route: {cluster: {{ $name }}, timeout: 0s{{ if eq $name "mlflow" }}, host_rewrite_literal: "{{ $one.service }}:{{ $one.port }}"{{ end }}}
  request_headers_to_remove: [authorization, cookie, origin, x-sluice-id-token]
  {{- end }}
{{- else }}
{{- /* Envoy limits the size of a regular expression, so the prediction paths need several routes. */}}
{{- $modelPaths := list `/v2/models/[\w.-]+(/versions/[\w.-]+)?(/infer|/ready)?` `/v2/models/[\w-]+/(invocations|openapi\.json)|/v1/models/[\w-]+:predict` `/v2/models/[\w-]+/server(/.*)?` }}
{{- range $paths := eq $name "ledger" | ternary (list (join "|" $front.ledgerPaths)) $modelPaths | compact }}
- name: {{ $name }}
  match: {safe_regex: {regex: {{ toJson $paths }}}}
  route: {cluster: {{ $name }}, timeout: 0s}
  typed_per_filter_config: {{ toJson $noLogin }}
{{- end }}
- match: {prefix: /}
  {{- $why := eq $name "ledger" | ternary "this path is not in front.ledgerPaths" "only /v2/models/NAME, its /infer, /invocations, /server, /openapi.json and /ready endpoints, and /v1/models/NAME:predict are exposed" }}
  {{- include "front.refuse" (list 404 $why $noLogin) | nindent 2 }}
{{- end }}
{{- end }}

{{- define "front.healthPath" }}/front/healthz{{ end }}

{{- /* front.healthy NO_LOGIN: completes a route with the response to a health check. */ -}}
{{- define "front.healthy" -}}
name: health
direct_response: {status: 200, body: {inline_string: ok}}
typed_per_filter_config: {{ toJson . }}
{{- end }}

{{- /* front.refuse (list STATUS WHY NO_LOGIN): completes a route with an error response. */ -}}
{{- define "front.refuse" -}}
direct_response: {status: {{ index . 0 }}, body: {inline_string: {{ dict "error" (index . 1) | toJson | quote }}}}
response_headers_to_add:
  - {header: {key: content-type, value: application/json}, append_action: OVERWRITE_IF_EXISTS_OR_ADD}
typed_per_filter_config: {{ index . 2 | toJson }}
{{- end }}

{{- /* front.accessLog LOGIN: logs the user and request. Omits the query, which can contain a login code. */ -}}
{{- define "front.accessLog" -}}
name: stdout
# Health checks and successful predictions are not logged.
filter:
  extension_filter:
    name: cel
    typed_config:
      "@type": type.googleapis.com/envoy.extensions.access_loggers.filters.cel.v3.ExpressionFilter
      expression: response.code >= 400 || !(xds.route_name in ['health', 'predictions'])
typed_config:
  "@type": type.googleapis.com/envoy.extensions.access_loggers.stream.v3.StdoutAccessLog
  log_format:
    json_format:
      time: "%START_TIME%"
      service: "%UPSTREAM_CLUSTER%"
      method: "%REQ(:METHOD)%"
      path: "%PATH(NQ)%"
      status: "%RESPONSE_CODE%"
      details: "%RESPONSE_CODE_DETAILS%"
      user: {{ printf "%%DYNAMIC_METADATA(envoy.filters.http.jwt_authn:claims:%s)%%" .userClaim | quote }}
{{- end }}

{{- /* front.cluster (list NAME HOST PORT) */ -}}
{{- define "front.cluster" -}}
name: {{ index . 0 }}
type: STRICT_DNS
dns_lookup_family: V4_PREFERRED
connect_timeout: 5s
load_assignment:
  cluster_name: {{ index . 0 }}
  endpoints:
    - lb_endpoints:
        - endpoint: {address: {socket_address: {address: {{ index . 1 | quote }}, port_value: {{ index . 2 | int }}}}}
{{- end }}

{{- /* front.providerCluster (list NAME URL CA_BUNDLE): by default, Envoy verifies neither the chain nor the host name. */ -}}
{{- define "front.providerCluster" -}}
{{- $address := (urlParse (index . 1)).host | splitList ":" }}
{{- $host := first $address }}
{{- $isAddress := regexMatch `^[\d.]+$` $host }}
{{- include "front.cluster" (list (index . 0) $host (rest $address | first | default 443)) }}
transport_socket:
  name: tls
  typed_config:
    "@type": type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext
    sni: {{ $isAddress | ternary "" $host | quote }}
    common_tls_context:
      tls_params: {tls_maximum_protocol_version: TLSv1_3}
      validation_context:
        trusted_ca: {{ with index . 2 }}{inline_string: {{ toJson . }}}{{ else }}{filename: /etc/ssl/certs/ca-certificates.crt}{{ end }}
        match_typed_subject_alt_names: [{san_type: {{ $isAddress | ternary "IP_ADDRESS" "DNS" }}, matcher: {exact: {{ quote $host }}}}]
{{- end }}
