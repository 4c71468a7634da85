# Alerts about deployed models, for any Prometheus that scrapes the monitor. See docs/operations/alerts.md.
groups:
  - name: sluice-monitor
    rules:
      # When each monitor last reported. The value is kept for a day after the monitor disappears.
      - record: sluice:monitor_seen:seconds
        expr: |-
          (max by (installation) (timestamp(sluice_monitor_last_pass_seconds))
            unless max by (installation) (timestamp(sluice_monitor_last_pass_seconds)) < sluice:monitor_seen:seconds)
            or sluice:monitor_seen:seconds > time() - 86400
      # The next three rules keep their last value while no replica reports, so that a restart or leader change neither
      # resolves nor repeats an alert. Only the newest report counts, because that of a Pod which terminated during a
      # Prometheus outage stays visible for five minutes.
      - record: sluice:monitor_incident:held
        expr: |-
          topk by (installation, namespace, incident) (1,
            max by (installation, namespace, deployment, incident, owner, severity, opened, decay_joined, state, model, signals, summary, runbook, flags) (
              sluice_monitor_incident
                or (sluice:monitor_incident:held
                  unless on (installation) (max by (installation) (timestamp(sluice_monitor_last_pass_seconds)) >= sluice:monitor_seen:seconds)
                  and on (installation) sluice:monitor_seen:seconds)))
      - record: sluice:monitor_retraining_exhausted:held
        expr: |-
          topk by (installation, namespace, deployment) (1,
            max by (installation, namespace, deployment, owner, summary, runbook, flags) (
              sluice_monitor_retraining_exhausted
                or (sluice:monitor_retraining_exhausted:held
                  unless on (installation) (max by (installation) (timestamp(sluice_monitor_last_pass_seconds)) >= sluice:monitor_seen:seconds)
                  and on (installation) sluice:monitor_seen:seconds)))
      - record: sluice:monitor_skew_unchecked:held
        expr: |-
          topk by (installation, namespace, deployment) (1,
            max by (installation, namespace, deployment, owner, runbook, flags) (
              sluice_monitor_skew_unchecked
                or (sluice:monitor_skew_unchecked:held
                  unless on (installation) (max by (installation) (timestamp(sluice_monitor_last_pass_seconds)) >= sluice:monitor_seen:seconds)
                  and on (installation) sluice:monitor_seen:seconds)))
      - alert: SluiceIncident
        expr: sluice:monitor_incident:held
        # Empty labels are removed, so that values which change during an incident do not create a new alert.
        labels: {decay_joined: "", state: "", model: "", signals: "", summary: "", runbook: "", flags: ""}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }}: {{ $labels.summary }}{{ with $labels.model }} (model {{ . }}){{ end }}"
          description: >-
            Incident {{ $labels.incident }} ({{ $labels.signals }}).
            Evidence: `sluice incidents get {{ $labels.incident }}{{ with $labels.flags }} {{ . }}{{ end }}`.
            Current model status: `sluice monitor {{ $labels.deployment }}{{ with $labels.flags }} {{ . }}{{ end }}`.
          state: "{{ $labels.state }}"
          runbook_url: "{{ $labels.runbook }}"
      # A separate alert, so that the incident's first alert is not reported as resolved.
      - alert: SluiceDecayJoined
        expr: sluice:monitor_incident:held{decay_joined!=""}
        labels: {decay_joined: "", state: "", model: "", signals: "", summary: "", runbook: "", flags: ""}
        annotations:
          summary: "{{ $labels.namespace }}/{{ $labels.deployment }}: {{ $labels.summary }}{{ with $labels.model }} (model {{ . }}){{ end }}"
          description: >-
            Ground truth labels confirm that the model's performance has degraded. This was added to the open incident {{ $labels.incident }}.
            Evidence: `sluice incidents get {{ $labels.incident }}{{ with $labels.flags }} {{ . }}{{ end }}`.
          runbook_url: docs/operations/runbook.md#sluicedecayjoined
      - alert: SluiceRetrainingExhausted
        expr: sluice:monitor_retraining_exhausted:held
        labels: {severity: warning, summary: "", runbook: "", flags: ""}
        annotations:
          summary: Retraining of {{ $labels.namespace }}/{{ $labels.deployment }} used all its runs without a promotion
          description: >-
            {{ $labels.summary }}
            (`sluice monitor {{ $labels.deployment }}{{ with $labels.flags }} {{ . }}{{ end }}`)
          runbook_url: "{{ $labels.runbook }}"
      - alert: SluiceSkewUnchecked
        expr: sluice:monitor_skew_unchecked:held
        for: 10m
        labels: {severity: warning, runbook: "", flags: ""}
        annotations:
          summary: The served features of {{ $labels.namespace }}/{{ $labels.deployment }} cannot be checked for skew
          description: >-
            Wrong features would raise no alarm and cause no rollback. For the cause, run
            `sluice monitor {{ $labels.deployment }}{{ with $labels.flags }} {{ . }}{{ end }}`.
          runbook_url: "{{ $labels.runbook }}"
      - alert: SluiceMonitorAbsent
        # No monitor is expected for an operator without a ledger.
        expr: |-
          (sluice:monitor_seen:seconds unless on (installation) sluice_monitor_last_pass_seconds)
            or (absent(sluice:monitor_seen:seconds) unless on () sluice_settings_info{ledger=""})
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The Sluice monitor is not reporting, so drift and performance decay raise no alerts
          description: Models keep serving, and alerts for open incidents stay active for a day. Run `sluice doctor` to find the cause, or `sluice up` in local mode.
          runbook_url: docs/operations/runbook.md#sluicemonitorabsent
      - alert: SluiceMonitorStalled
        expr: sum by (installation) (changes(sluice_monitor_last_pass_seconds[10m])) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The monitor {{ $labels.installation }} has stopped completing its checks
          description: Its results are out of date. Check its log to see whether it is waiting for the API server or the ledger.
          runbook_url: docs/operations/runbook.md#sluicemonitorstalled
      - alert: SluiceMonitorBlind
        expr: |-
          max by (installation) (max_over_time(sluice_monitor_deployments{state="Unknown"}[4m])) > 0
            unless max by (installation) (max_over_time(sluice_monitor_deployments{state="Unknown"}[90s])) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The monitor {{ $labels.installation }} cannot check {{ $value }} of its deployments
          description: Drift and performance decay in these deployments raise no alerts. Run `sluice monitor` or `sluice doctor` to find the cause. Usually, the ledger is unavailable or rejects the monitor's token.
          runbook_url: docs/operations/runbook.md#sluicemonitorblind
      - alert: SluiceRowsUnwatched
        expr: sum by (namespace, deployment) (increase(sluice_summary_dropped_total[1h])) > 0
        labels: {severity: warning}
        annotations:
          summary: Model servers of {{ $labels.namespace }}/{{ $labels.deployment }} dropped monitoring data
          description: Drift checks are missing some served rows. The metric sluice_summary_dropped_total shows the affected revisions. Check their model servers' logs for the cause.
          runbook_url: docs/operations/runbook.md#sluicerowsunwatched
