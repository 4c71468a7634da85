# The databases of cloudnative-pg.yaml in place of ours. For a managed PostgreSQL, name its host and your Secret.
# Give this file after ../gitops/values.yaml, which names other Secrets.
postgresql:
  enabled: false
ledger:
  database: {host: ledger-database-rw, existingSecret: ledger-database-app, sslMode: require}
mlflow:
  database: {host: mlflow-database-rw, existingSecret: mlflow-database-app, sslMode: require}
