apiVersion: sluice.dev/v1alpha1
kind: GovernancePolicy
metadata:
  name: production
spec:
  namespaces: [default]
  minimumClass: Medium
  classes:
    medium: {signature: false}
