# What the stack needs for a stage in a second namespace, and for the risk class High.
operator:
  stageKey: {existingSecret: sluice-stage-key}
  settings: {envoyAdminUrls: ["http://seldon-mesh.{namespace}:9003"]}
ledger:
  settings: {retentionDays: 183}
# The console. Tests reach its Pod directly: the front lacks its Secret, so it never starts.
front:
  hosts: {console: console.example}
  login:
    issuer: https://login.invalid
    authorizationEndpoint: https://login.invalid/authorize
    tokenEndpoint: https://login.invalid/token
    jwksUri: https://login.invalid/keys
    clientId: sluice
    existingSecret: sluice-login
    groups: [data-science]
  tls: {existingSecret: sluice-front-tls}
  replicas: 1
  resources: {requests: {cpu: 1m}}
