# Git defines the rollout strategy. The registry alias selects the model version.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata:
  name: churn
spec:
  model: {uri: "models:/churn@challenger"}
  # A new version must prove its quality on labelled requests before it serves clients.
  strategy: {type: Canary}
