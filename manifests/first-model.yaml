# A deployment's first model serves all requests as soon as it is ready. `sluice init churn` and `sluice train` register
# it as models:/churn/1. For your own project, replace churn in both places below.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: churn}
spec:
  model: {uri: models:/churn/1}
  # A later model must prove its quality on labelled requests before it serves clients.
  strategy: {type: Canary}
  gates:
  # Detects an error rate that is proven to exceed 5%.
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.05"}
