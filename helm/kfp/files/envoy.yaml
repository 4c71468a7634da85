static_resources:
  listeners:
    # Translates gRPC-Web from browsers to gRPC for the metadata store.
    - name: pages
      address: {socket_address: {address: 0.0.0.0, port_value: 9090}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: pages
                route_config:
                  virtual_hosts:
                    - name: metadata
                      domains: ["*"]
                      routes:
                        - match: {prefix: /}
                          route:
                            cluster: metadata
                            max_stream_duration: {grpc_timeout_header_max: 0s}
                http_filters:
                  - name: envoy.filters.http.grpc_web
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.grpc_web.v3.GrpcWeb}
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
    # Passes only the two calls that steps need to the API server, whose other calls start runs.
    # Source: backend/src/v2/cacheutils/cache.go of Kubeflow Pipelines 2.17.0.
    - name: cache
      address: {socket_address: {address: 0.0.0.0, port_value: 8886}}
      filter_chains:
        - filters:
            - name: envoy.filters.network.http_connection_manager
              typed_config:
                "@type": type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager
                stat_prefix: cache
                route_config:
                  virtual_hosts:
                    - name: cache
                      domains: ["*"]
                      routes:
                        - match: {path: /api.TaskService/ListTasksV1}
                          route: {cluster: api, timeout: 0s}
                        - match: {path: /api.TaskService/CreateTaskV1}
                          route: {cluster: api, timeout: 0s}
                http_filters:
                  - name: envoy.filters.http.router
                    typed_config: {"@type": type.googleapis.com/envoy.extensions.filters.http.router.v3.Router}
  clusters:
    - name: metadata
      connect_timeout: 30s
      type: LOGICAL_DNS
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http2_protocol_options: {}}
      load_assignment:
        cluster_name: metadata
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: metadata-grpc-service, port_value: 8080}}}
    - name: api
      connect_timeout: 30s
      type: LOGICAL_DNS
      typed_extension_protocol_options:
        envoy.extensions.upstreams.http.v3.HttpProtocolOptions:
          "@type": type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions
          explicit_http_config: {http2_protocol_options: {}}
      load_assignment:
        cluster_name: api
        endpoints:
          - lb_endpoints:
              - endpoint: {address: {socket_address: {address: ml-pipeline, port_value: 8887}}}
