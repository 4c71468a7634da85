# A canary without a shadow. Only the guardrails protect users.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: flights-late}
spec:
  model: {uri: models:/flights-late/3}
  strategy:
    type: Canary
    steps:
    - setWeight: 10
    - analysis: {gates: [slo], minDuration: 20s, maxDuration: 3m}
    - setWeight: 50
    - analysis: {gates: [slo], minDuration: 20s, maxDuration: 3m}
  gates:
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "2"}
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.05"}
  rollback: {bake: 5s}
