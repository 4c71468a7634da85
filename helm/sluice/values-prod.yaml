# Production, with external databases, object store and Prometheus. These values are required:
#   operator.settings.prometheusUrl; database.host and database.existingSecret of ledger and mlflow;
#   kfp.artifacts.host; on AWS S3, also artifacts.bucket of mlflow and kfp.
# These values are optional, with the following defaults:
#   mlflow.artifacts, seldon.packages, ledger.archive: AWS S3, with the ServiceAccount's credentials;
#   kfp.artifacts.credentials: the ServiceAccount's;
#   kfp.database: a bundled MySQL server;
#   ledger.tokens, and ledgerToken of operator and seldon: tokens that are generated once and kept.
operator:
  replicas: 2
  pod:
    topologySpreadConstraints:
      - maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
        labelSelector: {matchLabels: {app.kubernetes.io/name: operator}}
  settings:
    prometheusUrl: ""
  resources:
    requests: {cpu: 250m, memory: 256Mi}
    limits: {cpu: "2", memory: 768Mi}
  serviceMonitor: {enabled: true}
postgresql:
  enabled: false
object-store:
  enabled: false
ledger:
  replicas: 2
  database: {host: "", existingSecret: "", sslMode: require}
  archive:
    endpoint: ""
    credentials: {name: ""}
  settings: {retentionDays: 180}
  resources:
    requests: {cpu: 500m, memory: 256Mi}
    limits: {cpu: "2", memory: 1Gi}
  serviceMonitor: {enabled: true}
mlflow:
  replicas: 2
  workers: 2
  database: {host: "", existingSecret: "", sslMode: require}
  artifacts:
    endpoint: ""
    credentials: {name: ""}
  resources:
    requests: {cpu: 500m, memory: 1Gi}
    limits: {cpu: "2", memory: 3Gi}
prometheus:
  server: false
  rules: {asPrometheusRule: true}
grafana-dashboards:
  enabled: true
seldon:
  gateway: {replicas: 2}
  server:
    # One more than a ModelDeployment's `model.replicas`. With 2 replicas, a model keeps serving while a Pod restarts.
    replicas: 3
    resources:
      requests: {cpu: "1", memory: 2Gi}
      limits: {cpu: "4", memory: 4Gi}
  packages:
    endpoint: ""
    credentials: {name: ""}
  podMonitor: {enabled: true, interval: 5s}
kfp:
  database:
    host: ""
    existingSecret: ""
  artifacts:
    credentials: {name: ""}
