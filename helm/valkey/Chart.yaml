apiVersion: v2
name: valkey
description: A single Valkey server as the online store for feature views
type: application
version: 0.5.0
appVersion: "9.1.0"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
