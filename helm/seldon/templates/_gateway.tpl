{{- define "seldon.gateway" -}}
{{ default .Release.Name .Values.fullnameOverride }}-gateway
{{- end }}

{{- define "seldon.gatewayLabels" -}}
{{ include "sluice.selector" . }}
app.kubernetes.io/component: gateway
{{- end }}

{{- /* seldon.gatewayEnforces: empty unless the operator configures the gateway's listener. */ -}}
{{- define "seldon.gatewayEnforces" -}}
{{- if and .Values.gateway.enforce (not (regexMatch "distroless|(^|v)1\\.3[0-9]" .Values.gateway.image.tag)) }}true{{ end }}
{{- end }}

{{- define "seldon.accessWarnings" -}}
{{- if not (and .Values.gateway.install (include "seldon.gatewayEnforces" .)) }}

WARNING: no gateway enforces spec.access, spec.fallback or spec.outputs. See docs/operations/gateway.md.
{{- else if not .Values.networkPolicy.enabled }}

WARNING: any client that can reach a model server can bypass the gateway, and needs no token.
To prevent this, set networkPolicy.enabled in the seldon chart. See docs/operations/gateway.md.
{{- end }}
{{- end }}

{{- /* seldon.plainListener: the client listener of a gateway without an operator, as JSON. */ -}}
{{- define "seldon.plainListener" -}}
{{- $listener := (.Files.Get "files/gateway.json" | fromJson).listener }}
{{- set $listener "address" (include "sluice.listener" (list . 9000) | fromJson) | toJson }}
{{- end }}

{{- /* Envoy's bootstrap configuration. The client listener, with routes and retries, is built in
       sluice_operator/gateway/. */ -}}
{{- define "seldon.gatewayConfig" -}}
{{- $defaults := .Files.Get "files/gateway.json" | fromJson -}}
node: {id: gateway, cluster: gateway}
admin:
  address: &admin {pipe: {path: admin.sock}}
stats_config:
  stats_tags: {{ toJson $defaults.statsTags }}
{{- if include "seldon.gatewayEnforces" . }}
dynamic_resources:
  cds_config: {path_config_source: {path: live/clusters.json}}
  lds_config: {path_config_source: {path: live/listeners.json}}
{{- end }}
static_resources:
  clusters:
    - name: seldon
      type: STRICT_DNS
      connect_timeout: 1s
      load_assignment:
        cluster_name: seldon
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: seldon-mesh, port_value: 80}}}
      # Totals for all models. Seldon's Envoy has its own per-model limits.
      circuit_breakers:
        thresholds:
          - {max_connections: 10000, max_pending_requests: 10000, max_requests: 10000, max_retries: 10000}
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          common_http_protocol_options: {idle_timeout: 60s}
          use_downstream_protocol_config: {http2_protocol_options: {}}
          http_filters:
            # A retry policy matches one header at a time, so values that must match together share a header.
            - name: envoy.filters.http.header_mutation
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.http.header_mutation.v3.HeaderMutation
                mutations:
                  response_mutations:
                    - append:
                        append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        header:
                          key: x-sluice-answer
                          value: "%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%%RESP(X-ENVOY-OVERLOADED)%|%RESP(:STATUS)%|%RESP(GRPC-STATUS)%|%RESP(GRPC-MESSAGE)%"
                    - append:
                        append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        header:
                          key: x-sluice-attempt
                          value: "%RESP(CONTENT-TYPE)%|%RESP(:STATUS)%|%UPSTREAM_REQUEST_ATTEMPT_COUNT%|%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%"
                    - append:
                        append_action: OVERWRITE_IF_EXISTS_OR_ADD
                        header:
                          key: x-sluice-route
                          value: "%REQ(:PATH)%|%REQ(X-SELDON-ROUTE)%|%RESP(X-ENVOY-UPSTREAM-SERVICE-TIME)%|%RESP(:STATUS)%|%RESP(GRPC-STATUS)%"
            - name: envoy.filters.http.upstream_codec
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.http.upstream_codec.v3.UpstreamCodec
    - name: admin
      load_assignment:
        cluster_name: admin
        endpoints:
          - lb_endpoints:
              - endpoint: {address: *admin}
  listeners:
    {{- if not (include "seldon.gatewayEnforces" .) }}
    - {{ include "seldon.plainListener" . }}
    {{- end }}
    # Expose two admin endpoints, for Prometheus and the operator.
    - name: status
      address: {{ include "sluice.listener" (list . 9003) }}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: status
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config:
                      "@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router
                route_config:
                  virtual_hosts:
                    - name: status
                      domains: ["*"]
                      routes:
                        - match: {path: /metrics}
                          route: {cluster: admin, prefix_rewrite: "/stats/prometheus?usedonly"}
                        - match: {path: /versions}
                          route: {cluster: admin, prefix_rewrite: "/stats?format=json&filter=version_text|total_filter_chains_draining"}
{{- end }}
