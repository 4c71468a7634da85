groups:
  - name: sluice-recording
    rules:
      - record: sluice:requests:rate1m
        expr: sum by (namespace, deployment, revision) (rate(sluice_requests_total{outcome!="rejected"}[1m]))
      - record: sluice:failures:rate1m
        expr: |-
          sum by (namespace, deployment, revision) (rate(sluice_requests_total{outcome="failed"}[1m]))
            or 0 * sluice:requests:rate1m
      - record: sluice:failures:ratio1m
        expr: sluice:failures:rate1m / (sluice:requests:rate1m > 0)
      - record: sluice:request_seconds:p99
        expr: |-
          histogram_quantile(0.99,
            sum by (namespace, deployment, revision, le) (rate(sluice_request_seconds_bucket[5m])))
  # Measured in front of the model server, by Seldon's agent or executor, so that queue time is included.
  # An HTTP request that the client cancelled is not in the agent's per-model series. It is only a 502 of its Server.
  # On the Kubernetes backend, the container model-server measures itself.
  - name: sluice-load
    interval: 15s
    rules:
      # Request seconds per second equal the mean number of requests in flight (Little's law).
      - record: sluice:pod_in_flight:mean1m
        expr: |-
          sum by (namespace, deployment, revision, pod) (label_replace(
              label_replace(rate(seldon_model_infer_seconds_total{model_internal=~".+-[0-9a-f]{8}_[0-9]+"}[1m]),
                "revision", "$1", "model_internal", "(.+)_[0-9]+")
              or label_replace(rate(seldon_model_infer_api_seconds_sum{code="502",server=~".+-[0-9a-f]{8}"}[1m]),
                "revision", "$1", "server", "(.+)")
              or label_replace(rate(seldon_api_executor_server_requests_seconds_sum{predictor_name=~".+-[0-9a-f]{8}",service=~"predictions|.*/ModelInfer"}[1m]),
                "revision", "$1", "predictor_name", "(.+)")
              or rate(sluice_busy_seconds_total{container="model-server"}[1m]),
            "deployment", "$1", "revision", "(.+)-[0-9a-f]{8}"))
          unless on (namespace, revision) last_over_time(sluice_autoscaling_shadow[30s])
      - record: sluice:pod_attempts:rate1m
        expr: |-
          sum by (namespace, deployment, revision, pod) (label_replace(
              label_replace(rate(seldon_model_infer_total[1m]), "revision", "$1", "model_internal", "(.+)_[0-9]+")
              or label_replace(rate(seldon_model_infer_api_seconds_count{code="502",server=~".+-[0-9a-f]{8}"}[1m]),
                "revision", "$1", "server", "(.+)")
              or label_replace(rate(seldon_api_executor_server_requests_seconds_count{service=~"predictions|.*/ModelInfer"}[1m]),
                "revision", "$1", "predictor_name", "(.+)")
              or rate(sluice_requests_total{container="model-server"}[1m]),
            "deployment", "$1", "revision", "(.+)-[0-9a-f]{8}"))
          and sluice:pod_in_flight:mean1m
      # Seldon has no series before the first request. Report zero only if the runtime confirms it.
      - record: sluice:in_flight:mean1m
        expr: |-
          sum by (namespace, deployment) (sluice:pod_in_flight:mean1m)
            or sum by (namespace, deployment) (rate(sluice_requests_total[1m])) == 0
      - record: sluice:latency_seconds:mean1m
        expr: sluice:in_flight:mean1m / (sum by (namespace, deployment) (sluice:pod_attempts:rate1m) > 0)
      - record: sluice:replicas:answering
        expr: max by (namespace, deployment) (count by (namespace, deployment, revision) (sluice:pod_attempts:rate1m > 0))
      # Keep the value during an operator leader change.
      - record: sluice:autoscaling:setting
        expr: |-
          max by (namespace, deployment, field) (sluice_autoscaling_setting)
            or max by (namespace, deployment, field) (last_over_time(sluice_autoscaling_setting[2m]))
      - record: sluice:replicas:desired
        labels: {target: inFlight}
        expr: sluice:in_flight:mean1m / ignoring (field) sluice:autoscaling:setting{field="targetInFlight"}
      # At most two replicas per request in flight, because idle replicas do not reduce latency.
      - record: sluice:replicas:desired
        labels: {target: latency}
        expr: |-
          (sluice:replicas:answering * sluice:latency_seconds:mean1m / ignoring (field) sluice:autoscaling:setting{field="targetLatency"}
            < 2 * sluice:in_flight:mean1m)
          or (2 * sluice:in_flight:mean1m and ignoring (field) sluice:autoscaling:setting{field="targetLatency"})
      # The series that autoscalers read. Before Seldon Core 2.10, a Server needs a spare Pod.
      - record: sluice:pods:desired
        labels: {spare: "0"}
        expr: max by (namespace, deployment) (sluice:replicas:desired)
      - record: sluice:pods:desired
        labels: {spare: "1"}
        expr: max by (namespace, deployment) (sluice:replicas:desired) + 1
