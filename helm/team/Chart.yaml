apiVersion: v2
name: team
description: A namespace for one team, with its quota and permissions
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.30.0-0"
