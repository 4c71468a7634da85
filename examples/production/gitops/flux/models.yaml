# The ModelDeployments of one namespace. The Kustomization is ready when every rollout has succeeded.
apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata:
  name: models
  namespace: flux-system
spec:
  sourceRef: {kind: GitRepository, name: sluice}
  path: examples/production/gitops/models
  targetNamespace: sluice
  prune: true
  interval: 10m
  retryInterval: 1m
  wait: true
  timeout: 5m   # A longer rollout is reported as not ready and checked again.
  healthCheckExprs:
    - apiVersion: sluice.dev/v1alpha1
      kind: ModelDeployment
      failed: >-
        status.conditions.exists(c, c.type == 'Stalled' && c.status == 'True')
        || (!(status.phase in ['Healthy', 'Recommended'])
        && status.conditions.exists(c, c.type == 'Reconciling' && c.status == 'False'))
      current: >-
        status.phase in ['Healthy', 'Recommended']
        && status.conditions.exists(c, c.type == 'Reconciling' && c.status == 'False')
