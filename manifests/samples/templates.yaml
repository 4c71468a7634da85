# A team defines its gates once in a template. Each deployment references the template and can override its gates.
apiVersion: sluice.dev/v1alpha1
kind: GateTemplate
metadata: {name: house-rules}
spec:
  gates:
  - {name: errors, metric: ErrorRate}
  - {name: slo, metric: ErrorRate, comparison: Absolute, role: Objective, margin: "0.02"}
---
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: basket-size}
spec:
  model: {uri: models:/basket-size/9}
  # ClusterGateTemplates are available in all namespaces: {name: ..., kind: ClusterGateTemplate}
  gateTemplates: [{name: house-rules}]
  gates:
  # This model's clients retry failed requests, so the template's 2% would be too strict.
  - {name: slo, metric: ErrorRate, comparison: Absolute, role: Objective, margin: "0.05"}
  # The default steps wait for a verdict on quality, and for `slo` at each weight from 5%.
  strategy: {type: Canary}
  rollback: {bake: 1h}
