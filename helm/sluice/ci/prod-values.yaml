# Example settings for the values that values-prod.yaml requires.
global:
  sluiceImageRegistry: registry.example.com/ml
operator:
  # The NetworkPolicies admit the namespace in this URL. If Prometheus scrapes from another one, add that to
  # networkPolicy.sources of operator and ledger.
  settings: {prometheusUrl: "http://prometheus.monitoring.svc:9090"}
  ledgerToken: {existingSecret: ledger-tokens}
ledger:
  tokens: {existingSecret: ledger-tokens}
  database: {host: postgresql.data.svc, existingSecret: ledger-database}
mlflow:
  database: {host: postgresql.data.svc, existingSecret: mlflow-database}
  artifacts:
    endpoint: https://s3.example.com
    credentials: {name: artifacts}
    restrictedSecret: artifacts-training
seldon:
  ledgerToken: {existingSecret: ledger-tokens}
  packages:
    endpoint: https://s3.example.com
    credentials: {name: artifacts-reader}
kfp:
  database: {host: mysql.data.svc, existingSecret: kfp-database}
  artifacts:
    host: s3.example.com
    port: 443
    secure: true
    credentials: {name: artifacts-kubeflow}
