apiVersion: v2
name: object-store
description: A single-server S3 object store for artifacts
type: application
version: 0.5.0
appVersion: "4.34"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
