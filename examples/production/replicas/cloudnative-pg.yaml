# For the operator CloudNativePG, in the namespace of the release. It makes the Service NAME-rw, which
# leads to the primary, and the Secret NAME-app with the owner's password. Backups need the same major version of
# PostgreSQL in `backup.postgresqlImage`.
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: ledger-database}
spec:
  instances: 3
  imageName: ghcr.io/cloudnative-pg/postgresql:15
  # a model server forgets a prediction once the ledger has committed it, so a standby must have it by then
  postgresql:
    synchronous: {method: any, number: 1}
    parameters: {max_locks_per_transaction: "256"}   # a restore locks the tables of every day at once
  primaryUpdateMethod: switchover
  bootstrap:
    initdb: {database: ledger, owner: ledger}
  storage: {size: 50Gi}
---
apiVersion: postgresql.cnpg.io/v1
kind: Cluster
metadata: {name: mlflow-database}
spec:
  instances: 3
  imageName: ghcr.io/cloudnative-pg/postgresql:15
  postgresql:
    synchronous: {method: any, number: 1}
  primaryUpdateMethod: switchover
  bootstrap:
    initdb: {database: mlflow, owner: mlflow}
  storage: {size: 5Gi}
