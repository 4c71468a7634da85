# A minimal canary. A shadow waits for labels that prove the model's quality. Steps at 1%, 5%, 25% and 50% follow.
# `sluice rollout plan -f` shows the full plan. Defaults are never written to the object.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: next-purchase}
spec:
  model: {uri: models:/next-purchase/4}
  strategy:
    type: Canary
