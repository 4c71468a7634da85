# The model predicts at take-off whether a flight will be more than 15 minutes late. Retraining and rollout are automatic.
apiVersion: v1
kind: ConfigMap
metadata: {name: flights}
data:
  cluster.yaml: |
    base: s3://mlflow/raw
  sluice.yaml: |
    name: flights
    source: {path: flights.csv}
    schema:
    - {name: id, type: integer}
    - {name: dep_delay, type: float}
    - {name: distance, type: float}
    - {name: hour, type: float}
    - {name: origin, type: string}
    - {name: arr_delay, type: float}
    target: {column: arr_delay, above: 15, name: late}
    entity: [id]  # many flights have equal inputs, so a backtest needs it to find training rows
    features: {numeric: [dep_delay, distance, hour], categorical: [origin]}
    split: {method: random, holdout: 0.3}
    estimator: {class: sklearn.linear_model.LogisticRegression}
    acceptance: [{metric: roc_auc, minimum: 0.6}]
    register: {alias: challenger}
    seed: 7
---
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: flights}
spec:
  model: {uri: "models:/flights@challenger", requirements: [sluice]}
  monitor: {owner: dispatch}
  retraining: {cronJob: flights, minInterval: 10s}
  strategy:
    type: Canary
    steps:
    - mirror: {percent: 100}
    - analysis: {gates: [better], maxDuration: 10m}
    - mirror: {percent: 0}
    - setWeight: 50
    - analysis: {gates: [slo], maxDuration: 10m}
  gates:
  - {name: better, metric: Accuracy, comparison: Paired, role: Objective, margin: "0"}
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.1", confirmBursts: false}
  # The second drift restores the first unit, so scoring would undo the retrained model.
  rollback: {bake: 0s, scoring: {period: 0s}}
