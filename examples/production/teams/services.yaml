# Values for helm/sluice that every team uses. They install the ledger, MLflow, their database and object store,
# Prometheus, model servers, the gateway, the monitor, the training ServiceAccount, and an operator for this namespace
# only.
operator:
  settings:
    namespaces: ["{{ .Release.Namespace }}"]
  gateway:
    requireAccess: true   # Other teams can reach the gateway.
  # The platform's release installs these.
  crds: {install: false}
  policy: {install: false, roles: false}
seldon:
  networkPolicy:
    observers:
      - podSelector:
          matchExpressions:
            - {key: app.kubernetes.io/name, operator: In, values: [operator, prometheus]}
      - namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: sluice}}
kfp:
  enabled: false   # Its CRDs are cluster-wide. Teams train with `sluice train --pods` instead.
