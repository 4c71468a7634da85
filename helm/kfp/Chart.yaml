apiVersion: v2
name: kfp
description: A minimal single-user Kubeflow Pipelines
type: application
version: 0.5.0
appVersion: "2.17.0"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
