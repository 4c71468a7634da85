# The ModelDeployments of one namespace. The project allows only the listed kinds, and only in that namespace.
apiVersion: argoproj.io/v1alpha1
kind: AppProject
metadata:
  name: models
  namespace: argocd
spec:
  sourceRepos: [https://git.example.com/platform/sluice.git]
  destinations: [{server: https://kubernetes.default.svc, namespace: sluice}]
  namespaceResourceWhitelist:
    - {group: sluice.dev, kind: ModelDeployment}
    - {group: sluice.dev, kind: GateTemplate}
    - {group: sluice.dev, kind: ModelAttestation}
    - {group: batch, kind: CronJob}
    - {group: "", kind: ConfigMap}
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: models
  namespace: argocd
spec:
  project: models
  source:
    repoURL: https://git.example.com/platform/sluice.git
    targetRevision: main
    path: examples/production/gitops/models
  destination: {server: https://kubernetes.default.svc, namespace: sluice}
  syncPolicy:
    automated: {selfHeal: true, prune: true}
    syncOptions: [ServerSideApply=true]
