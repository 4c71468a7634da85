# On top of services.yaml, for a team that platform.yaml lists.
operator:
  monitorOnly: true
prometheus:
  sharedOperator: sluice-operator.sluice   # for alerts and dashboards about the team's rollouts
