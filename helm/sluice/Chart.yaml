apiVersion: v2
name: sluice
description: The complete Sluice stack, with a subchart for each component
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: operator, version: 0.5.0, repository: "file://../operator", condition: operator.enabled}
  - {name: postgresql, version: 0.5.0, repository: "file://../postgresql", condition: postgresql.enabled}
  - {name: object-store, version: 0.5.0, repository: "file://../object-store", condition: object-store.enabled}
  - {name: ledger, version: 0.5.0, repository: "file://../ledger", condition: ledger.enabled}
  - {name: mlflow, version: 0.5.0, repository: "file://../mlflow", condition: mlflow.enabled}
  - {name: prometheus, version: 0.5.0, repository: "file://../prometheus", condition: prometheus.enabled}
  - {name: grafana-dashboards, version: 0.5.0, repository: "file://../grafana-dashboards", condition: grafana-dashboards.enabled}
  - {name: seldon, version: 0.5.0, repository: "file://../seldon", condition: seldon.enabled}
  - {name: kfp, version: 0.5.0, repository: "file://../kfp", condition: kfp.enabled}
  - {name: valkey, version: 0.5.0, repository: "file://../valkey", condition: valkey.enabled}
  - {name: common, version: 0.5.0, repository: "file://../common"}
