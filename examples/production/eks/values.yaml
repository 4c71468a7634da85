# Amazon EKS with RDS, S3 and IAM roles instead of keys. Add it to helm/sluice/values-prod.yaml, followed by
# irsa.values.yaml or pod-identity.values.yaml. See docs/operations/eks.md.
global:
  sluiceImageRegistry: 111122223333.dkr.ecr.eu-west-1.amazonaws.com
  missingStorageClass: Fail   # New EKS clusters have no default StorageClass.
operator:
  settings: {prometheusUrl: "http://prometheus-operated.monitoring.svc:9090"}
ledger:
  database:
    host: &host sluice.abcdefghijkl.eu-west-1.rds.amazonaws.com
    existingSecret: ledger-database
    sslMode: verify-full
    ca: {configMap: rds-ca}
mlflow:
  database:
    host: *host
    existingSecret: mlflow-database
    sslMode: verify-full
    ca: {configMap: rds-ca}
  artifacts: {bucket: example-sluice-models, region: eu-west-1}
seldon:
  packages: {region: eu-west-1}
backup:
  enabled: true
  s3: {url: "s3://example-sluice-backups/sluice", region: eu-west-1}
kfp:
  enabled: false   # kubeflow.values.yaml enables it.
