# Alerts about the platform, rollouts and serving. See docs/operations/alerts.md.
# Replacing a Pod leaves up to two minutes without samples, which must not affect any alert. Alerts therefore have no
# `pod` label, and look back over that gap. If a new Pod needs time to show the same problem, the rule uses
# `count_over_time(CONDITION[M:15s]) > N` instead of `for`. Four steps are one minute.
# A long range would also keep an alert pending after the problem has ended. `unless` ends it as soon as a short range
# proves the recovery. Model names are in annotations, because a new label would start a new alert.
groups:
  - name: sluice-operator
    rules:
      - alert: SluiceOperatorUnseen
        # Fires for each namespace that had an operator in the past day, or without a namespace if none had.
        expr: |-
          (group by (namespace) (last_over_time(sluice_leading[1d])) unless on (namespace) sluice_leading)
            or absent_over_time(sluice_leading[23h55m])
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot find the Sluice operator{{ with $labels.namespace }} in {{ . }}{{ end }}
          description: If the operator is down, traffic weights stay unchanged and rollouts do not progress. Check that its Pods are running and that Prometheus can reach their `metrics` port.
          runbook_url: docs/operations/runbook.md#sluiceoperatorunseen
      - alert: SluiceNobodyLeads
        # Ignore the last sample of a deleted Pod.
        expr: count_over_time((sum by (namespace) (sluice_leading and last_over_time(sluice_leading[75s])) < 1)[5m:15s]) > 8
        labels: {severity: critical}
        annotations:
          summary: The operator in {{ $labels.namespace }} has no leader
          description: Rollouts have stopped. A standby normally takes over within 17 seconds. Check the operator's Lease and its permissions on Leases.
          runbook_url: docs/operations/runbook.md#sluicenobodyleads
      - alert: SluiceTwoLead
        expr: count_over_time((sum by (namespace) (sluice_leading and last_over_time(sluice_leading[75s])) > 1)[5m:15s]) > 8
        labels: {severity: critical}
        annotations:
          summary: The operator in {{ $labels.namespace }} has more than one leader
          description: Only one operator can manage a deployment. Check whether two releases watch the same namespaces, and remove one.
          runbook_url: docs/operations/runbook.md#sluicetwolead
      - alert: SluiceWorkersLate
        expr: count_over_time((max by (namespace) (last_over_time(sluice_queue_oldest_seconds[75s])) > 60)[10m:15s]) > 20
        labels: {severity: warning}
        annotations:
          summary: Deployments wait over a minute in the work queue of the operator in {{ $labels.namespace }}
          description: Rollouts and rollbacks are delayed. Check the API server's latency, or increase `settings.workers` or `settings.pollSeconds`.
          runbook_url: docs/operations/runbook.md#sluiceworkerslate
      - alert: SluiceNotificationsUndelivered
        expr: count_over_time((max by (namespace, receiver) (last_over_time(sluice_notifications_pending[75s])) > 0)[20m:15s]) > 40
        labels: {severity: warning}
        annotations:
          summary: The operator in {{ $labels.namespace }} cannot deliver notifications to the receiver {{ $labels.receiver }}
          description: Rollouts are not affected. See the NotificationsDelivered condition of the ModelDeployments for the cause.
          runbook_url: docs/operations/runbook.md#sluicenotificationsundelivered
      - alert: SluiceFirstModelFails
        expr: |-
          max by (namespace, deployment) (last_over_time(sluice_deployment_phase{phase="Failed"}[3m]))
            unless on (namespace, deployment) sluice_deployment_phase{phase!="Failed"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            {{ $labels.namespace }}/{{ $labels.deployment }} has no model that can serve requests
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,deployment=%q,role='candidate'})" $labels.namespace $labels.deployment | query }} (model {{ .Labels.model }}){{ end }}
          description: Clients get no predictions. See the ModelDeployment's Stalled condition for the cause.
          runbook_url: docs/operations/runbook.md#sluicefirstmodelfails
      - alert: SluiceStableDegraded
        expr: |-
          max by (namespace, deployment) (last_over_time(sluice_deployment_phase{phase="Degraded"}[3m]))
            unless on (namespace, deployment) sluice_deployment_phase{phase!="Degraded"}
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            The stable model of {{ $labels.namespace }}/{{ $labels.deployment }} is degraded
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,deployment=%q,role='stable'})" $labels.namespace $labels.deployment | query }} (model {{ .Labels.model }}){{ end }}
          description: "Run `sluice rollout get {{ $labels.deployment }} --namespace {{ $labels.namespace }}` to see the cause."
          runbook_url: docs/operations/runbook.md#sluicestabledegraded
      - alert: SluiceStreamLagging
        expr: |-
          max by (namespace, deployment) (last_over_time(sluice_deployment_stream_lagging[3m])) == 1
            unless on (namespace, deployment) sluice_deployment_stream_lagging == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The stream of {{ $labels.namespace }}/{{ $labels.deployment }} is behind, or is not being consumed
          description: Results, labels or events are delayed. See the ModelDeployment's StreamLagging condition for the cause.
          runbook_url: docs/operations/runbook.md#sluicestreamlagging
      - alert: SluicePackageReplaced
        expr: max by (namespace, deployment) (last_over_time(sluice_deployment_package_replaced[3m])) == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A server of {{ $labels.namespace }}/{{ $labels.deployment }} has loaded a model without a rollout
          description: The files at its URI were overwritten. See the ModelDeployment's ModelUnchanged condition for both digests.
          runbook_url: docs/operations/runbook.md#sluicepackagereplaced
      - alert: SluiceLabelsLate
        expr: max by (namespace, deployment) (last_over_time(sluice_deployment_labels_late[3m])) == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Labels for {{ $labels.namespace }}/{{ $labels.deployment }} arrive after their predictions have expired, or are not imported
          description: Gates and the monitor miss these labels. See the ModelDeployment's LabelsOnTime condition for the cause.
          runbook_url: docs/operations/runbook.md#sluicelabelslate
      - alert: SluiceClearanceWaiting
        # A freeze is planned, so it sends no alert.
        expr: |-
          time() - max by (namespace, deployment) (last_over_time(sluice_deployment_clearance_waiting_since_seconds{reason="RequirementsUnmet"}[3m])) > 3 * 86400
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A model of {{ $labels.namespace }}/{{ $labels.deployment }} has waited for clearance for over 3 days
          description: Traffic is unchanged. See the ModelDeployment's Approved condition for the unmet requirements.
          runbook_url: docs/operations/runbook.md#sluiceclearancewaiting
      - alert: SluiceStableUnapproved
        expr: |-
          max by (namespace, deployment) (last_over_time(sluice_deployment_stable_clearance{state!="Approved"}[3m]))
            unless on (namespace, deployment) sluice_deployment_stable_clearance{state="Approved"}
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The stable model of {{ $labels.namespace }}/{{ $labels.deployment }} serves without the approval that its policy requires
          description: Requests are not affected. See the ModelDeployment's Approved condition for the cause.
          runbook_url: docs/operations/runbook.md#sluicestableunapproved
      - alert: SluiceRolledBack
        expr: |-
          time() - (
            max by (namespace, deployment) (last_over_time(sluice_deployment_attempt_ended_seconds{outcome=~"RolledBack|Undone"}[3m]))
              == max by (namespace, deployment) (last_over_time(sluice_deployment_attempt_ended_seconds[3m]))
          ) < 3600
        labels: {severity: warning}
        annotations:
          summary: >-
            The latest rollout of {{ $labels.namespace }}/{{ $labels.deployment }} was rolled back
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,deployment=%q,role='removed'})" $labels.namespace $labels.deployment | query }} (model {{ .Labels.model }}){{ end }}
          description: "Run `sluice rollout explain {{ $labels.deployment }} --namespace {{ $labels.namespace }}` to see why. The alert resolves after an hour, or when another attempt succeeds."
          runbook_url: docs/operations/runbook.md#sluicerolledback
      - alert: SluiceTrafficDiffers
        expr: |-
          max by (namespace, deployment) (last_over_time(sluice_deployment_weight_wanted[3m]) != last_over_time(sluice_deployment_weight_observed[3m]))
            unless on (namespace, deployment) sluice_deployment_weight_wanted == sluice_deployment_weight_observed
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            The traffic split of {{ $labels.namespace }}/{{ $labels.deployment }} differs from the desired weights
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,deployment=%q,role='candidate'})" $labels.namespace $labels.deployment | query }} (model {{ .Labels.model }}){{ end }}
          description: See the ModelDeployment's TrafficVerified condition for the weights that the router reports.
          runbook_url: docs/operations/runbook.md#sluicetrafficdiffers
  - name: sluice-serving
    rules:
      - alert: SluiceRequestsFailing
        # The gateway also sees a server that is down. Stable's own counters cover installations without a gateway.
        # `for` is longer than the range, so that one failure of a rarely used model does not alert.
        expr: |-
          (
            sum by (namespace, deployment) (rate(envoy_sluice_responses{code=~"5.."}[4m]) or rate(envoy_sluice_responses{grpc_status=~"2|4|13|14"}[4m]))
              / sum by (namespace, deployment) (rate(envoy_sluice_responses{deployment!=""}[4m])) > 0.05
            unless sum by (namespace, deployment) (rate(envoy_sluice_responses{code=~"5.."}[90s]) or rate(envoy_sluice_responses{grpc_status=~"2|4|13|14"}[90s]))
              / sum by (namespace, deployment) (rate(envoy_sluice_responses{deployment!=""}[90s])) <= 0.025
          ) or max by (namespace, deployment) (
            sum by (namespace, deployment, revision) (rate(sluice_requests_total{outcome="failed"}[4m]))
              / sum by (namespace, deployment, revision) (rate(sluice_requests_total{outcome!="rejected"}[4m])) > 0.05
            and on (namespace, revision) last_over_time(sluice_revision_info{role="stable"}[3m])
            unless sum by (namespace, deployment, revision) (rate(sluice_requests_total{outcome="failed"}[90s]))
              / sum by (namespace, deployment, revision) (rate(sluice_requests_total{outcome!="rejected"}[90s])) <= 0.025
          )
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: >-
            Over 5% of requests to {{ $labels.namespace }}/{{ $labels.deployment }} fail
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,deployment=%q,role='stable'})" $labels.namespace $labels.deployment | query }} (model {{ .Labels.model }}){{ end }}
          description: Clients get errors, unless a fallback answers. Check the model server's log.
          runbook_url: docs/operations/runbook.md#sluicerequestsfailing
      - alert: SluicePredictionsLost
        expr: sum by (namespace, deployment, revision) (increase(sluice_ledger_dropped_total[10m])) > 0
        labels: {severity: critical}
        annotations:
          summary: >-
            Predictions of {{ $labels.namespace }}/{{ $labels.deployment }} ({{ $labels.revision }}) were dropped before reaching the ledger
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,revision=%q})" $labels.namespace $labels.revision | query }} (model {{ .Labels.model }}){{ end }}
          description: The model server cannot write to its disk buffer (spool), and its memory buffer is full. Check whether its disk is full.
          runbook_url: docs/operations/runbook.md#sluicepredictionslost
      - alert: SluiceLedgerAway
        expr: |-
          sum by (namespace, deployment, revision, job, container) (
            increase(sluice_ledger_ship_errors[4m]) > 0 unless increase(sluice_ledger_ship_errors[90s]) == 0)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Predictions of {{ $labels.namespace }}/{{ $labels.deployment }} ({{ $labels.revision }}) are not reaching the ledger
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,revision=%q})" $labels.namespace $labels.revision | query }} (model {{ .Labels.model }}){{ end }}
          description: Predictions are buffered on disk, and are lost only if that buffer fills up. Check that the ledger is running and accepts the model server's token.
          runbook_url: docs/operations/runbook.md#sluiceledgeraway
      - alert: SluiceModelServerUnseen
        # Starts when one Pod has failed for three minutes, so that short failures in a rolling update do not add up.
        # Continues while any Pod is failing, or was failing when it recently terminated.
        # The extra second keeps the sample from three minutes ago, which Prometheus 3 excludes from [3m].
        expr: |-
          count by (namespace, job, container) (
            (max_over_time(up{job=~".*sluice.*|seldon.*"}[3m1s]) == 0 and up{job=~".*sluice.*|seldon.*"} and up{job=~".*sluice.*|seldon.*"} offset 3m)
              or (last_over_time(up{job=~".*sluice.*|seldon.*"}[3m]) == 0
                and on (namespace, job, container) ALERTS{alertname="SluiceModelServerUnseen"}))
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Prometheus cannot scrape a Pod of the job {{ $labels.job }} in {{ $labels.namespace }}
          description: >-
            Gates get no metrics from this Pod, so rollouts that depend on it wait. Check the Pod and NetworkPolicies.
            Failing Pods:{{ range printf "up{namespace=%q,job=%q} == 0" $labels.namespace $labels.job | query }} {{ .Labels.pod }}{{ end }}
          runbook_url: docs/operations/runbook.md#sluicemodelserverunseen
      - alert: SluiceReplicasExhausted
        expr: |-
          count_over_time((
            max by (namespace, deployment) (sluice:replicas:desired) > ignoring (field) sluice:autoscaling:setting{field="maxReplicas"}
          )[15m:15s]) > 40
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }} needs more replicas than maxReplicas allows"
          description: Increase spec.autoscaling.maxReplicas, or raise the autoscaling targets if latency is acceptable.
          runbook_url: docs/operations/runbook.md#sluicereplicasexhausted
      - alert: SluiceModelSaturated
        expr: |-
          count_over_time((
            max by (namespace, deployment) (sluice:pod_in_flight:mean1m) > 8
              unless max by (namespace, deployment) (sluice:pod_in_flight:mean1m) < ignoring (field) 2 * sluice:autoscaling:setting{field="targetInFlight"}
          )[15m:15s]) > 40
        labels: {severity: warning}
        annotations:
          summary: Requests to {{ $labels.namespace }}/{{ $labels.deployment }} are queueing
          description: Add replicas or enable spec.autoscaling. If replicas do not start, see the ScalingLimited condition.
          runbook_url: docs/operations/runbook.md#sluicemodelsaturated
      - alert: SluiceFallbackAnswers
        expr: |-
          sum by (namespace, deployment) (
            rate(envoy_http_lua_sluice_fallbacks[5m]) > 0
              unless (rate(envoy_http_lua_sluice_fallbacks[90s]) == 0 and on (namespace, deployment) rate(envoy_sluice_responses[90s]) > 0))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: >-
            Requests to {{ $labels.namespace }}/{{ $labels.deployment }} are being served by its fallback
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,deployment=%q,role='stable'})" $labels.namespace $labels.deployment | query }} (model {{ .Labels.model }}){{ end }}
          description: The model is failing, too slow or unavailable. Check the model server's log.
          runbook_url: docs/operations/runbook.md#sluicefallbackanswers
      - alert: SluiceOutputsRefused
        expr: |-
          sum by (namespace, deployment, revision) (rate(sluice_output_rows_total{outcome=~"flagged|replaced"}[10m]))
            / sum by (namespace, deployment, revision) (rate(sluice_output_rows_total[10m]))
            > max by (namespace, deployment, revision) (last_over_time(sluice_output_max_refused_share[10m]))
          unless sum by (namespace, deployment, revision) (rate(sluice_output_rows_total{outcome=~"flagged|replaced"}[90s]))
            / sum by (namespace, deployment, revision) (rate(sluice_output_rows_total[90s]))
            <= max by (namespace, deployment, revision) (sluice_output_max_refused_share) / 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: >-
            Too many predictions of {{ $labels.namespace }}/{{ $labels.deployment }} ({{ $labels.revision }}) fail output validation
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,revision=%q})" $labels.namespace $labels.revision | query }} (model {{ .Labels.model }}){{ end }}
          description: Check whether the inputs have changed. If the predictions are correct, widen the limits in spec.outputs.
          runbook_url: docs/operations/runbook.md#sluiceoutputsrefused
      - alert: SluiceOutputsUnchecked
        expr: sum by (namespace, deployment, revision) (increase(sluice_output_rows_total{outcome="unchecked"}[10m])) > 0
        labels: {severity: warning}
        annotations:
          summary: >-
            spec.outputs of {{ $labels.namespace }}/{{ $labels.deployment }} does not match revision {{ $labels.revision }}
            {{- range printf "topk(1, sluice_revision_info{namespace=%q,revision=%q})" $labels.namespace $labels.revision | query }} (model {{ .Labels.model }}){{ end }}
          description: Outputs cannot be validated, so every row is flagged and none is replaced. See the response parameter outputs_problem or the model server's log for what to change.
          runbook_url: docs/operations/runbook.md#sluiceoutputsunchecked
      - alert: SluiceClientsUnauthorized
        expr: |-
          sum by (namespace, deployment) (rate(envoy_sluice_responses{code="401"}[5m]) or rate(envoy_sluice_responses{grpc_status="16"}[5m]))
            / sum by (namespace, deployment) (rate(envoy_sluice_responses[5m])) > 0.1
          unless sum by (namespace, deployment) (rate(envoy_sluice_responses{code="401"}[90s]) or rate(envoy_sluice_responses{grpc_status="16"}[90s]))
            / sum by (namespace, deployment) (rate(envoy_sluice_responses[90s])) <= 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 10% of requests to {{ $labels.namespace }}/{{ $labels.deployment }} fail authentication (401)
          description: Check whether a client's token has expired or been revoked, and review spec.access.
          runbook_url: docs/operations/runbook.md#sluiceclientsunauthorized
      - alert: SluiceClientsRateLimited
        expr: |-
          sum by (namespace, deployment) (rate(envoy_sluice_responses{code="429"}[5m]) or rate(envoy_sluice_responses{grpc_status="8"}[5m]))
            / sum by (namespace, deployment) (rate(envoy_sluice_responses[5m])) > 0.1
          unless sum by (namespace, deployment) (rate(envoy_sluice_responses{code="429"}[90s]) or rate(envoy_sluice_responses{grpc_status="8"}[90s]))
            / sum by (namespace, deployment) (rate(envoy_sluice_responses[90s])) <= 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Over 10% of requests to {{ $labels.namespace }}/{{ $labels.deployment }} are rate limited (429)
          description: Reduce the client's request rate, or raise the limits in spec.access.
          runbook_url: docs/operations/runbook.md#sluiceclientsratelimited
      - alert: SluiceIssuerUnreachable
        expr: |-
          sum by (namespace) (
            rate(envoy_http_jwt_authn_jwks_fetch_failed{job=~".*sluice.*"}[5m]) > 0 unless rate(envoy_http_jwt_authn_jwks_fetch_failed[90s]) == 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The gateway in {{ $labels.namespace }} cannot fetch the signing keys of an OIDC issuer
          description: Tokens signed with a key that the gateway has not cached are rejected with 401. Check spec.access, and that the gateway can reach the issuer.
          runbook_url: docs/operations/runbook.md#sluiceissuerunreachable
  - name: sluice-ledger
    rules:
      - alert: SluiceLedgerStoreFails
        expr: |-
          sum by (namespace) (
            increase(sluice_ledger_store_errors_total[4m]) > 0 unless increase(sluice_ledger_store_errors_total[90s]) == 0)
        # Longer than the range, so that a single failed commit does not fire the alert.
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The ledger in {{ $labels.namespace }} cannot write to its database
          description: Model servers buffer predictions on disk in the meantime. Check that the database is running and has free disk space.
          runbook_url: docs/operations/runbook.md#sluiceledgerstorefails
      - alert: SluiceLedgerArchiveFails
        expr: max by (namespace) (max_over_time(sluice_ledger_archive_failing[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The ledger in {{ $labels.namespace }} cannot update its archive of predictions
          description: Files are missing or cannot be written. Erasures wait, and the database can grow in the meantime. The ledger's log names the cause.
          runbook_url: docs/operations/runbook.md#sluiceledgerarchivefails
      - alert: SluiceAuditCheckpointsStopped
        # The range covers a new Pod's start and its first attempt.
        expr: max by (namespace) (max_over_time(sluice_ledger_checkpoints_failing[5m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The ledger in {{ $labels.namespace }} cannot sign or copy checkpoints of the audit log
          description: Entries are still recorded, but their removal could not be detected. The ledger's log names the cause.
          runbook_url: docs/operations/runbook.md#sluiceauditcheckpointsstopped
