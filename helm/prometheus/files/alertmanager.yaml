# Alertmanager configuration for Sluice's alerts. The chart adds a route and a receiver for each owner. See
# docs/operations/alerts.md.
route:
  receiver: default
  # Incidents that open together share one notification. Later notifications do not repeat them.
  group_by: [alertname, owner, opened]
  group_wait: 30s
  group_interval: 5m
  # Start Alertmanager with --data.retention=2160h, or it forgets sent notifications after five days.
  repeat_interval: 2160h
  routes:
    # Critical platform alerts repeat every four hours. Incidents are never critical.
    - {matchers: ['severity="critical"'], group_by: [alertname, namespace, deployment], repeat_interval: 4h}
    # In a shared group, an alert that recurs while another deployment's alert fires would count as sent.
    - {matchers: ['alertname!="SluiceIncident"', 'owner=""'], group_by: [alertname, namespace, deployment]}
receivers:
  - name: default
