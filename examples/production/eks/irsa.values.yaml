# IAM roles for service accounts (IRSA).
mlflow:
  serviceAccount:
    annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/sluice-mlflow"}
seldon:
  serviceAccountAnnotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/sluice-serving"}
backup:
  serviceAccount:
    annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/sluice-backup"}
# Pipeline steps use this role even if Kubeflow is disabled.
kfp:
  serviceAccountAnnotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/sluice-pipelines"}
# Fills and the monitor need a role only if feature views read from S3.
featureFill:
  serviceAccount:
    annotations: &views {eks.amazonaws.com/role-arn: "arn:aws:iam::111122223333:role/sluice-views"}
operator:
  monitor:
    serviceAccount:
      annotations: *views
