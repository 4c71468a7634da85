# The candidate must be more accurate in the shadow, and then pass a canary.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: flights-late}
spec:
  model: {uri: models:/flights-late/2}
  # version 2 also requires the weather, which the clients already send
  compatibility:
    accept: [input/temp, input/humid, input/wind_speed, input/precip, input/visib]
  strategy:
    type: Canary
    steps:
    # shadow: users get only stable's predictions, and labels arrive when the flights land
    - mirror: {percent: 100}
    - analysis: {gates: [better], maxDuration: 5m, onInconclusive: Rollback}
    - mirror: {percent: 0}
    # canary
    - setWeight: 25
    - analysis: {gates: [slo], minDuration: 5s, maxDuration: 3m}
    - setWeight: 50
    - analysis: {gates: [slo], minDuration: 5s, maxDuration: 3m}
  gates:
  # the candidate must be proven better than stable on the same flights: margin 0 allows no loss
  # by: [] turns segments off, because a few minutes give too few labels for each carrier
  - {name: better, metric: Accuracy, comparison: Paired, role: Objective, margin: "0", by: []}
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "2"}
  # confirmBursts: false keeps the demo short; by default, the promotion waits for 700 requests
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.05", confirmBursts: false}
  rollback: {bake: 5s}
