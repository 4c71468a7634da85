# The first model has nothing to be compared with, so it serves as soon as it is ready.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: flights-late}
spec:
  model: {uri: models:/flights-late/1}
  strategy: {type: Canary}
