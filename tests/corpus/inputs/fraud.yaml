apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata:
  name: fraud
spec:
  model:
    uri: models:/fraud/1
  strategy:
    type: Canary
