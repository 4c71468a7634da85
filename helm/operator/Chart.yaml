apiVersion: v2
name: operator
description: The Sluice operator and monitor, with their CRDs, roles and admission policies
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
