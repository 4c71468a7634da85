# Values for helm/seldon: a model server in a second namespace, which shares the stack's services.
serverConfig: {install: true}
gateway: {install: false}
networkPolicy:
  callers: &production [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: sluice}}}]
  observers: *production
server:
  resources: {requests: {cpu: 50m, memory: 256Mi}}
  agent: {requests: {cpu: 10m}}
  rclone: {requests: {cpu: 10m}}
packages:
  endpoint: http://sluice-object-store.sluice:8333
  credentials: {name: sluice-object-store}
ledgerToken: {existingSecret: sluice-ledger}
