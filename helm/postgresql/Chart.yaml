apiVersion: v2
name: postgresql
description: A single PostgreSQL 15 server for the ledger and MLflow
type: application
version: 0.5.0
appVersion: "15.14"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
