# A/B test: each revision serves half of the traffic, and one primary gate decides. If the result is inconclusive at the
# deadline, the stable revision stays.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: recommender}
spec:
  model: {uri: models:/recommender/5, memory: 2Gi, replicas: 2}
  strategy:
    type: ABTest
    # Run for at least an hour, so that one quiet minute cannot decide the result, and for at most three days.
    experiment: {weight: 50, primaryGate: quality, minDuration: 1h, duration: 72h}
  gates:
  # The primary gate rules out that the candidate makes 1.2 times as many incorrect predictions. Set `maturity` to the
  # time within which labels arrive.
  - {name: quality, metric: Accuracy, comparison: Relative, role: Objective, margin: "1.2", labels: {maturity: 5m}}
  # A guardrail: roll back if over 2% of the candidate's responses take longer than 250 ms.
  - name: fast
    metric: LatencyExceedance
    comparison: Absolute
    threshold: 250ms
    margin: "0.02"
  # A guardrail: roll back at any time if the error rate is more than twice the stable revision's.
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "2"}
  rollback: {bake: 1h}
