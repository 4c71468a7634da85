# Blue/green: the candidate is tested on mirrored requests, then receives all traffic at once. Use it when two versions
# of a model must never serve clients at the same time.
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: price-list}
spec:
  # Use dedicated model servers, so that mirrored requests do not slow down live traffic.
  backend: {type: SeldonV2, isolation: Server}
  model: {uri: models:/price-list/18}
  strategy:
    type: BlueGreen
    steps:
    - mirror: {percent: 100}
    - analysis: {gates: [alive, fast], minDuration: 10m, maxDuration: 2h, onInconclusive: Rollback}
    - analysis: {gates: [quality], maxDuration: 168h}
    # Switch all traffic. This is the last step, and the bake period monitors the result.
    - setWeight: 100
  gates:
  # Rule out a loss of two points of accuracy on the same requests. This needs labels.
  - {name: quality, metric: Accuracy, comparison: Paired, margin: "0.02"}
  - {name: alive, metric: ErrorRate, comparison: Absolute, margin: "0.02"}
  - {name: fast, metric: LatencyExceedance, comparison: Absolute, threshold: 500ms, margin: "0.05"}
  # The previous revision stays loaded for two hours without traffic, so switching back takes seconds.
  rollback: {bake: 2h}
