groups:
  - name: sluice-operator
    rules:
      - alert: SluiceOperatorUnseen
        expr: absent(sluice_leading)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: No operator is scraped
          description: Traffic stays as it is, and no rollout goes on. Are the operator's Pods there, and is their port `metrics` open?
      - alert: SluiceNobodyLeads
        # a Pod that is gone leaves its last sample behind, which must not count
        expr: sum by (namespace) (sluice_leading and time() - timestamp(sluice_leading) < 75) < 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No replica of the operator in {{ $labels.namespace }} leads
          description: A holder that is gone is replaced within 17 s. Look at the Lease and at the rights on Leases.
      - alert: SluiceTwoLead
        expr: sum by (namespace) (sluice_leading and time() - timestamp(sluice_leading) < 75) > 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Several replicas of the operator in {{ $labels.namespace }} lead
          description: Two operators must not share deployments. Do two releases watch the same namespaces?
      - alert: SluiceWorkersLate
        expr: max by (namespace) (sluice_queue_oldest_seconds) > 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Deployments wait {{ $value | humanizeDuration }} to be looked at
          description: Raise `settings.workers` or `settings.pollSeconds`, or see why the API server is slow.
      - alert: SluiceFirstModelFails
        expr: max by (namespace, deployment) (sluice_deployment_phase{phase="Failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} has no model that can serve"
          description: The condition Stalled of the ModelDeployment says why.
      - alert: SluiceRolledBack
        expr: time() - max by (namespace, deployment) (sluice_deployment_attempt_ended_seconds{outcome="RolledBack"}) < 3600
        labels: {severity: warning}
        annotations:
          summary: The last candidate of {{ $labels.namespace }}/{{ $labels.deployment }} was taken back
          description: "`kubectl describe modeldeployment` says by which gate. It ends after an hour, or with the next attempt."
      - alert: SluiceTrafficDiffers
        expr: |-
          max by (namespace, deployment) (sluice_deployment_weight_wanted)
            != max by (namespace, deployment) (sluice_deployment_weight_observed)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The router gives the candidate of {{ $labels.namespace }}/{{ $labels.deployment }} another share than it should have
          description: The condition TrafficVerified of the ModelDeployment says what the router reports.
  - name: sluice-serving
    rules:
      - alert: SluicePredictionsLost
        expr: sum by (namespace, deployment, revision) (increase(sluice_ledger_dropped_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: Predictions of {{ $labels.revision }} are lost to the ledger
          description: The spool takes nothing, and more waits than memory may hold. Is the disk of the model server full?
      - alert: SluiceLedgerAway
        expr: increase(sluice_ledger_ship_errors[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Predictions of {{ $labels.revision }} do not reach the ledger
          description: Nothing is lost while the spool has room. Is the ledger up, and its token the right one?
      - alert: SluiceModelServerUnseen
        expr: up{job=~"sluice|seldon.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.pod }} is not scraped"
          description: Gates have no counts of it; a rollout whose revisions are not seen waits.
      - alert: SluiceReplicasExhausted
        expr: max by (namespace, deployment) (sluice:replicas:desired) > ignoring (field) sluice:autoscaling:setting{field="maxReplicas"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The load of {{ $labels.deployment }} needs more than maxReplicas
          description: Raise spec.autoscaling.maxReplicas, or its targets.
      - alert: SluiceModelSaturated
        expr: |-
          max by (namespace, deployment) (sluice:pod_in_flight:mean1m) > 8
            unless max by (namespace, deployment) (sluice:pod_in_flight:mean1m) < ignoring (field) 2 * sluice:autoscaling:setting{field="targetInFlight"}
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Requests to {{ $labels.deployment }} queue up
          description: Add replicas or spec.autoscaling; the condition ScalingLimited says what holds them back.
      - alert: SluiceFallbackAnswers
        expr: sum by (namespace, deployment) (rate(envoy_http_lua_sluice_fallbacks[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Requests to {{ $labels.deployment }} keep going to its fallback
          description: The model fails, is too slow or is unavailable. Read its server's log.
      - alert: SluiceOutputsRefused
        expr: |-
          sum by (namespace, deployment, revision) (rate(sluice_output_rows_total{outcome!="ok"}[10m]))
            / sum by (namespace, deployment, revision) (rate(sluice_output_rows_total[10m]))
            > max by (namespace, deployment, revision) (sluice_output_max_refused_share)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Too many answers of {{ $labels.revision }} are implausible or unchecked
          description: Check its inputs. If spec.outputs does not fit the model, its server's log says why.
      - alert: SluiceClientsUnauthorized
        expr: |-
          sum by (namespace, deployment) (rate(envoy_sluice_responses{code="401"}[5m]) or rate(envoy_sluice_responses{grpc_status="16"}[5m]))
            / sum by (namespace, deployment) (rate(envoy_sluice_responses[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over a tenth of the requests to {{ $labels.deployment }} get 401
          description: Has a client's token expired or been revoked? Check spec.access.
      - alert: SluiceClientsRateLimited
        expr: |-
          sum by (namespace, deployment) (rate(envoy_sluice_responses{code="429"}[5m]) or rate(envoy_sluice_responses{grpc_status="8"}[5m]))
            / sum by (namespace, deployment) (rate(envoy_sluice_responses[5m])) > 0.1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over a tenth of the requests to {{ $labels.deployment }} get 429
          description: Slow the client down, or raise the limits in spec.access.
      - alert: SluiceIssuerUnreachable
        expr: sum by (namespace) (rate(envoy_http_jwt_authn_jwks_fetch_failed{job=~".*sluice.*"}[5m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The gateway in {{ $labels.namespace }} cannot fetch the keys of an OIDC issuer
          description: Tokens signed with a key that it does not have get 401. Check spec.access, and that the gateway can reach the issuer.
  - name: sluice-ledger
    rules:
      - alert: SluiceLedgerStoreFails
        expr: sum by (namespace) (increase(sluice_ledger_store_errors_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The ledger in {{ $labels.namespace }} cannot write
          description: Model servers keep predictions in their spools meanwhile. Is the database up, and does its disk have room?
