# Values for helm/sluice that render deterministically. To create the Secrets, see docs/operations/gitops.md.
global:
  generatePasswords: false
operator:
  ledgerToken: {existingSecret: passwords-ledger}
  policy: {uninstall: false}   # The uninstall guard depends on how Helm itself runs hooks.
postgresql:
  existingSecret: passwords-postgresql
  databases:
    - {name: ledger, existingSecret: passwords-postgresql-ledger}
    - {name: mlflow, existingSecret: passwords-postgresql-mlflow}
object-store:
  credentials: {name: passwords-object-store}
ledger:
  tokens: {existingSecret: passwords-ledger}
  audit: {existingSecret: passwords-ledger-audit}
  database: {existingSecret: passwords-postgresql-ledger}
mlflow:
  database: {existingSecret: passwords-postgresql-mlflow}
  artifacts:
    credentials: {name: passwords-object-store}
    restrictedSecret: passwords-object-store-training
seldon:
  ledgerToken: {existingSecret: passwords-ledger}
  packages:
    credentials: {name: passwords-object-store-reader}
kfp:
  enabled: false
