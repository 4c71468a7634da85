# Canary: the candidate serves a growing share of traffic, and must pass its gates at each step.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: loan-default}
spec:
  # Changing the model starts a rollout. If you set a digest, only a package with that digest is served.
  model: {uri: models:/loan-default/7}
  strategy:
    type: Canary
    steps:
    - setWeight: 5
    # Analyze each weight for five minutes to an hour. If the result is inconclusive, pause for a manual decision.
    - analysis: {gates: [slo], minDuration: 5m, maxDuration: 1h, onInconclusive: Pause}
    - setWeight: 25
    - analysis: {gates: [slo], minDuration: 5m, maxDuration: 1h, onInconclusive: Pause}
    - setWeight: 50
    # Without a shadow, clients get the candidate's predictions before their quality is proven.
    - analysis: {gates: [slo, quality], minDuration: 10m, maxDuration: 168h, onInconclusive: Pause}
  gates:
  # Rule out that the candidate makes 1.2 times as many incorrect predictions. This needs labels. Set `maturity` to
  # the time within which they arrive.
  - {name: quality, metric: Accuracy, comparison: Relative, role: Objective, margin: "1.2", labels: {maturity: 5m}}
  # Checked throughout the rollout: at most twice the stable revision's error rate in the same period.
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "2"}
  # The steps wait for proof that the error rate is below 2%. Unlike a ratio, an absolute limit can be proven safe even
  # if no request ever fails.
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.02"}
  # The previous revision stays loaded for 30 minutes, and takes over again if `slo` is violated.
  rollback: {bake: 30m}
