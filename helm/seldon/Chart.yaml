apiVersion: v2
name: seldon
description: A Seldon Core 2 runtime with the Sluice gateway and model servers
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
