# What the stack needs for a stage in a second namespace, and for the risk class High.
operator:
  stageKey: {existingSecret: sluice-stage-key}
  settings: {envoyAdminUrls: ["http://seldon-mesh.{namespace}:9003"]}
ledger:
  settings: {retentionDays: 183}
