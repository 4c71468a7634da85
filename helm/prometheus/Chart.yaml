apiVersion: v2
name: prometheus
description: Prometheus with the scrape configuration, recording rules and alerts for rollouts
type: application
version: 0.5.0
appVersion: "3.5.0"
kubeVersion: ">=1.30.0-0"
dependencies:
  - {name: common, version: 0.5.0, repository: "file://../common"}
