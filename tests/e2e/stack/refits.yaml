# The model of flights.yaml with a time column, so that its refits need no labels.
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
    - {name: time_hour, type: timestamp}
    - {name: dep_delay, type: float}
    - {name: distance, type: float}
    - {name: hour, type: float}
    - {name: origin, type: string}
    - {name: arr_delay, type: float}
    target: {column: arr_delay, above: 15, name: late}
    time: time_hour
    features: {numeric: [dep_delay, distance, hour], categorical: [origin]}
    split: {method: temporal, holdout: 0.2}
    refit: true
    estimator: {class: sklearn.linear_model.LogisticRegression}
    register: {alias: challenger}
---
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: flights}
spec:
  model: {uri: "models:/flights@challenger", requirements: [sluice]}
  retraining: {cronJob: flights, minInterval: 10s, triggers: []}
  strategy:
    type: Canary
    steps:
    - backtest: {}
    - mirror: {percent: 100}
    - analysis: {gates: [quality], maxDuration: 10m}
    - mirror: {percent: 0}
    - setWeight: 50
    - analysis: {gates: [slo], maxDuration: 10m}
  gates:
  - {name: quality, metric: Accuracy, comparison: Paired, margin: "0.01"}
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.1", confirmBursts: false}
  rollback: {bake: 0s}
