"""The `Kubernetes` backend: a Deployment for each revision, behind Sluice's gateway."""
