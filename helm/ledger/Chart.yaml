apiVersion: v2
name: ledger
description: What each revision predicted, and what was true
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.1.0, repository: "file://../common"}
