apiVersion: v2
name: operator
description: The operator of Sluice, its kinds, its rights, and who may steer a rollout
type: application
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.1.0, repository: "file://../common"}
