# Canary on Seldon Core 1: Istio splits the traffic between the predictors of one SeldonDeployment.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: churn-v1}
spec:
  # The backend type is immutable. To move to SeldonV2, create a new ModelDeployment.
  backend: {type: SeldonV1, ingress: Istio}
  # The Secret contains the bucket's credentials, and must be in the same namespace.
  model: {uri: s3://models/churn/12, replicas: 2, secretName: models-bucket}
  # The default steps wait for a verdict on quality, and for `slo` at each weight from 5%.
  strategy: {type: Canary}
  gates:
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "2"}
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.02"}
