# Values of helm/operator in the namespace sluice: kinds, roles and policies, and one operator for the teams that are listed.
settings:
  namespaces: [shop]
  prometheusUrl: http://sluice-prometheus.{namespace}:9090
  ledger: http://sluice-ledger.{namespace}:8080
  mlflowUrl: http://sluice-mlflow.{namespace}:5000
  envoyAdminUrls: ["http://seldon-mesh.{namespace}:9003"]
  servingTokenSecret: sluice-ledger
ledgerToken:
  existingSecret: sluice-ledger   # read in each team's namespace
gateway:
  requireAccess: true
networkPolicy:
  sources:
    - podSelector: {}
    - namespaceSelector: {matchExpressions: [{key: kubernetes.io/metadata.name, operator: In, values: [shop]}]}
      podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}
