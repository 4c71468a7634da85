apiVersion: v2
name: ledger
description: The Sluice ledger, which stores predictions and their labels
type: application
version: 0.5.0
appVersion: "0.5.0"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
