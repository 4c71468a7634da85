apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata:
  name: fraud
spec:
  model:
    uri: models:/fraud/1
  gates:
    - {name: errors, metric: ErrorRate, marign: "2"}
  strategy:
    type: Canary
