# Canary with manual approval: run `sluice rollout promote NAME` to continue. Without approval within a day, the
# candidate is rolled back.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: credit-limit}
spec:
  model: {uri: models:/credit-limit/4}
  strategy:
    type: Canary
    steps:
    - mirror: {percent: 100}
    - analysis: {gates: [quality], maxDuration: 168h}
    - setWeight: 10
    - analysis: {gates: [slo], minDuration: 5m}
    # Wait for someone to review the model's report and the rollout so far.
    - {name: sign-off, approval: {timeout: 24h, onTimeout: Rollback}}
    - setWeight: 50
    # A timed pause. Guardrails stay active.
    - pause: {duration: 10m}
    - analysis: {gates: [slo]}
  gates:
  # Rule out a loss of two points of accuracy on the same requests. This needs labels.
  - {name: quality, metric: Accuracy, comparison: Paired, margin: "0.02"}
  # The rollout pauses after five minutes without metrics, and resumes automatically when they return.
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "2", onNoData: Pause}
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.02", onNoData: Pause}
